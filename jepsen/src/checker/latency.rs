//! Send latencies.

use std::ops::Range;

use crate::history::Op;

/// The minimum sample size for a p99.
const SENDS_MIN: usize = 100;

/// The sorted invocation times of successful sends, with their latencies, in ns.
pub(crate) struct Latencies(Vec<(u64, u64)>);

impl Latencies {
    pub(crate) fn of<'a>(sends: impl Iterator<Item = &'a Op>) -> Self {
        let mut latencies: Vec<_> = sends.map(|op| (op.began, op.ended - op.began)).collect();
        latencies.sort_unstable();
        Self(latencies)
    }

    /// The p99 latency of the sends invoked within `interval`, in ns.
    pub(crate) fn p99(&self, interval: Range<u64>) -> Option<u64> {
        let position = |time: u64| self.0.partition_point(|(began, _)| *began < time);
        let within = &self.0[position(interval.start)..position(interval.end)];
        let mut took: Vec<u64> = within.iter().map(|(_, took)| *took).collect();
        let nth = took.len() * 99 / 100;
        (SENDS_MIN <= took.len()).then(|| *took.select_nth_unstable(nth).1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_p99_needs_a_hundred_samples() {
        let latencies = Latencies((0..300).map(|nth| (nth, 1_000 - nth)).collect());
        assert_eq!(latencies.p99(0..100), Some(1_000));
        assert_eq!(latencies.p99(100..u64::MAX), Some(899));
        assert_eq!(latencies.p99(0..99), None);
    }
}
