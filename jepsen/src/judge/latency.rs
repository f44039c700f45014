//! Send latencies.

use std::ops::Range;

use crate::history::Op;

/// Fewer say nothing about the slowest of a hundred.
const SENDS_MIN: usize = 100;

/// Successful sends by their beginning: that, and how long each took, in ns.
pub(crate) struct Latencies(Vec<(u64, u64)>);

impl Latencies {
    pub(crate) fn of<'a>(sends: impl Iterator<Item = &'a Op>) -> Self {
        let mut latencies: Vec<_> = sends.map(|op| (op.began, op.ended - op.began)).collect();
        latencies.sort_unstable();
        Self(latencies)
    }

    /// What 99 of a hundred sends took at most that began within `stretch`, in ns.
    pub(crate) fn p99(&self, stretch: Range<u64>) -> Option<u64> {
        let place = |time: u64| self.0.partition_point(|(began, _)| *began < time);
        let within = &self.0[place(stretch.start)..place(stretch.end)];
        let mut took: Vec<u64> = within.iter().map(|(_, took)| *took).collect();
        let nth = took.len() * 99 / 100;
        (SENDS_MIN <= took.len()).then(|| *took.select_nth_unstable(nth).1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_of_a_hundred_is_told_of_a_hundred_at_least() {
        let latencies = Latencies((0..300).map(|nth| (nth, 1_000 - nth)).collect());
        assert_eq!(latencies.p99(0..100), Some(1_000));
        assert_eq!(latencies.p99(100..u64::MAX), Some(899));
        assert_eq!(latencies.p99(0..99), None);
    }
}
