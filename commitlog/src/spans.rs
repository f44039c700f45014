//! Sets of log offsets.

use std::ops::Range;

use crate::position::LogOffset;

/// A set of log offsets, as sorted ranges that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spans(Vec<Range<LogOffset>>);

impl Spans {
    /// All offsets below `end`.
    #[must_use]
    pub fn below(end: LogOffset) -> Self {
        std::iter::once(LogOffset(0)..end).collect()
    }

    /// The ranges, in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Range<LogOffset>> {
        self.0.iter().cloned()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of offsets in the set.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.iter().map(|span| span.end - span.start).sum()
    }

    /// The first offset from `offset` on that is not in the set.
    #[must_use]
    pub fn skip(&self, offset: LogOffset) -> LogOffset {
        let next = self.0.get(self.0.partition_point(|span| span.end <= offset));
        next.filter(|span| span.start <= offset).map_or(offset, |span| span.end)
    }

    /// Whether all of `range` is in the set.
    #[must_use]
    pub fn covers(&self, range: &Range<LogOffset>) -> bool {
        self.skip(range.start) >= range.end
    }

    /// The offsets of the set that are in `range`.
    #[must_use]
    pub fn within(&self, range: &Range<LogOffset>) -> Self {
        self.iter().map(|span| span.start.max(range.start)..span.end.min(range.end)).collect()
    }

    /// The offsets below `end` that are not in the set.
    #[must_use]
    pub fn complement_below(&self, end: LogOffset) -> Self {
        let starts = std::iter::once(LogOffset(0)).chain(self.iter().map(|span| span.end));
        let ends = self.iter().map(|span| span.start.min(end)).chain([end]);
        starts.zip(ends).map(|(start, end)| start..end).collect()
    }
}

/// The union of the ranges.
impl FromIterator<Range<LogOffset>> for Spans {
    fn from_iter<I: IntoIterator<Item = Range<LogOffset>>>(ranges: I) -> Self {
        let mut sorted: Vec<_> = ranges.into_iter().filter(|range| !range.is_empty()).collect();
        sorted.sort_by_key(|range| range.start);

        let mut spans: Vec<Range<LogOffset>> = Vec::new();
        for range in sorted {
            match spans.last_mut() {
                Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
                _ => spans.push(range),
            }
        }
        Self(spans)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The offsets below 8 whose bits are set.
    fn spans(bits: u64) -> Spans {
        let offsets = (0..8).rev().filter(|offset| bits & (1 << offset) != 0);
        offsets.map(|offset| LogOffset(offset)..LogOffset(offset + 1)).collect()
    }

    #[test]
    fn spans_behave_like_a_set_of_bits() {
        for bits in 0..256_u64 {
            let set = spans(bits);
            assert_eq!(set.bytes(), u64::from(bits.count_ones()));
            assert_eq!(set.iter().chain(set.iter()).collect::<Spans>(), set);

            for end in 0..=8 {
                let below = (1 << end) - 1;
                assert_eq!(set.complement_below(LogOffset(end)), spans(!bits & below));
                for start in 0..end {
                    let range = LogOffset(start)..LogOffset(end);
                    let mask = below >> start << start;
                    assert_eq!(set.covers(&range), bits & mask == mask);
                    assert_eq!(set.within(&range), spans(bits & mask));
                }
            }
        }
    }
}
