//! The intervals in which each node may have been leader, derived from leader observations.

use std::collections::BTreeMap;

use crate::history::{Observation, Record};
use crate::judge::MS;

/// Leaders are looked for all the time. One that nobody saw led for no longer than this, in ns, before
/// the next one was seen.
const UNSEEN: u64 = 3_000 * MS;

/// A leader was there for this long, in ns, before it was seen at most.
const SEEN_AFTER: u64 = 2_000 * MS;

/// The leaders of a run, in the order of their terms.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Reigns {
    /// When each was first seen, its term, and the node.
    seen: Vec<(u64, u64, String)>,
}

impl Reigns {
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
        let meets = |began: u64, ended: u64| began < to && from < ended;
        (0..self.seen.len()).any(|place| {
            let (first_seen, term, leader) = &self.seen[place];
            let before = place.checked_sub(1).map(|before| &self.seen[before]);
            let next = self.seen.get(place + 1).map_or(u64::MAX, |(next, ..)| *next);
            let since = |before| first_seen.saturating_sub(before);
            let skipped = before.map_or(0, |(_, before, _)| *before) + 1 < *term;
            leader == node && meets(since(SEEN_AFTER), next.max(*first_seen))
                || skipped && meets(since(UNSEEN), *first_seen)
        })
    }

    /// Whether another leader may have come in `from..to`.
    pub(crate) fn may_have_changed(&self, from: u64, to: u64) -> bool {
        let next = self.seen.partition_point(|(seen, ..)| *seen <= from);
        self.seen.get(next).is_some_and(|(seen, ..)| seen.saturating_sub(SEEN_AFTER) < to)
    }
}
