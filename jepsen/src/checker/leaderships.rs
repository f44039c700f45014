//! The intervals in which each node may have been leader, derived from leader observations.

use std::collections::BTreeMap;

use crate::checker::MS;
use crate::history::{Observation, Record};

/// Leaders are polled continuously, so an unobserved leader led for at most this long before the
/// next one was observed, in ns.
const UNOBSERVED_TERM_MAX: u64 = 3_000 * MS;

/// The maximum delay between an election and its observation, in ns.
const OBSERVATION_LAG: u64 = 2_000 * MS;

/// The leaders of a run, in term order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Leaderships {
    /// The time of the first observation, the term and the node.
    seen: Vec<(u64, u64, String)>,
}

impl Leaderships {
    pub(crate) fn of(record: &Record) -> Self {
        let mut terms: BTreeMap<u64, (u64, String)> = BTreeMap::new();
        for seen in &record.observations {
            if let Observation::Leader { node, term } = &seen.what {
                terms.entry(*term).or_insert_with(|| (seen.time, node.clone()));
            }
        }
        Self { seen: terms.into_iter().map(|(term, (time, node))| (time, term, node)).collect() }
    }

    /// Whether a node may have led at some moment of `from..to`.
    pub(crate) fn may_have_led(&self, node: &str, from: u64, to: u64) -> bool {
        let overlaps = |began: u64, ended: u64| began < to && from < ended;
        (0..self.seen.len()).any(|position| {
            let (first_seen, term, leader) = &self.seen[position];
            let before = position.checked_sub(1).map(|before| &self.seen[before]);
            let next = self.seen.get(position + 1).map_or(u64::MAX, |(next, ..)| *next);
            let since = |before| first_seen.saturating_sub(before);
            let skipped = before.map_or(0, |(_, before, _)| *before) + 1 < *term;
            leader == node && overlaps(since(OBSERVATION_LAG), next.max(*first_seen))
                || skipped && overlaps(since(UNOBSERVED_TERM_MAX), *first_seen)
        })
    }

    /// Whether the leader may have changed in `from..to`.
    pub(crate) fn may_have_changed(&self, from: u64, to: u64) -> bool {
        let next = self.seen.partition_point(|(seen, ..)| *seen <= from);
        self.seen.get(next).is_some_and(|(seen, ..)| seen.saturating_sub(OBSERVATION_LAG) < to)
    }
}
