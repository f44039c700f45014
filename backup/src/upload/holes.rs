//! The parts of the log that a store lacks.

use std::{collections::BTreeMap, ops::Range};

use commitlog::Spans;

/// Disjoint ranges, by their start. Its size depends on the holes, not on the number of chunks.
#[derive(Debug)]
pub(super) struct Holes(BTreeMap<u64, u64>);

impl Holes {
    pub(super) fn new(all: Range<u64>) -> Self {
        Holes((!all.is_empty()).then_some((all.start, all.end)).into_iter().collect())
    }

    pub(super) fn fill(&mut self, chunk: Range<u64>) {
        while let Some((&start, &end)) = self.0.range(..chunk.end).next_back()
            && end > chunk.start
        {
            self.0.remove(&start);
            let rest = [(start, chunk.start), (chunk.end, end)];
            self.0.extend(rest.into_iter().filter(|(start, end)| start < end));
        }
    }

    /// Leaves out the offsets that the store does not need.
    pub(super) fn skip(&mut self, unneeded: &Spans) {
        unneeded.iter().for_each(|span| self.fill(span.start.0..span.end.0));
    }

    pub(super) fn first(&self) -> Option<Range<u64>> {
        self.0.first_key_value().map(|(start, end)| *start..*end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_fill_holes_in_any_order() {
        let mut holes = Holes::new(10..50);
        for chunk in [30..35, 0..12, 20..25, 24..37, 45..60] {
            holes.fill(chunk);
        }
        assert_eq!(holes.0, [(12, 20), (37, 45)].into());
    }
}
