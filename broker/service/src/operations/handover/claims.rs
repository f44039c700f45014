//! Keeps deduplication exact for messages that stay in the broker group that their producer chose.
//!
//! Such a send asks all other broker groups for its key. Two attempts could both hear that it is new,
//! so each *claims* its key before it asks, and a claimed key counts as unresolved. And the key's owner
//! learns from the question that keys lie elsewhere, so that its own sends ask too.

use std::collections::HashMap;

use parking_lot::Mutex;
use proto::{Timestamp, Topic};

/// Only the leader has them.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    /// The number of sends with each coarse key that are asking or being stored.
    claimed: Mutex<HashMap<(Topic, u128), usize>>,
    /// When another broker group last asked for a key that it may store without owning it.
    unplaced: Mutex<HashMap<Topic, Timestamp>>,
}

/// Claims a key until it is dropped.
#[derive(Debug)]
pub(crate) struct Claim<'a> {
    claims: &'a Claims,
    key: (Topic, u128),
}

impl Claims {
    pub(crate) fn claim(&self, topic: &Topic, coarse_key: u128) -> Claim<'_> {
        let key = (topic.clone(), coarse_key);
        *self.claimed.lock().entry(key.clone()).or_default() += 1;
        Claim { claims: self, key }
    }

    pub(super) fn is_claimed(&self, topic: &Topic, coarse_key: u128) -> bool {
        self.claimed.lock().contains_key(&(topic.clone(), coarse_key))
    }

    pub(super) fn note_unplaced(&self, topic: &Topic, now: Timestamp) {
        self.unplaced.lock().insert(topic.clone(), now);
    }

    /// Whether any key of the topic may lie at another broker group than its owner.
    pub(crate) fn has_unplaced(&self, topic: &Topic) -> bool {
        self.unplaced.lock().contains_key(topic)
    }

    pub(super) fn retain_unplaced(&self, is_in_window: impl Fn(&Topic, Timestamp) -> bool) {
        self.unplaced.lock().retain(|topic, asked| is_in_window(topic, *asked));
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let mut claimed = self.claims.claimed.lock();
        let count = claimed.get_mut(&self.key).expect("a claim is counted until it is dropped");

        *count -= 1;
        if *count == 0 {
            claimed.remove(&self.key);
        }
    }
}
