//! Generates commits and queries of consumer offsets, which are modelled as registers.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Generator, Keys};
use crate::history::{Call, Key, Outcome, Response};

/// Commits increasing offsets, each once, and queries them.
///
/// Offsets never decrease, so a lower commit has no effect. To make them behave as registers, only
/// one client commits to each queue.
#[derive(Debug)]
pub struct Committer {
    pub group: String,
    pub keys: Keys,
    /// It commits to every `of`-th queue, starting at this one.
    pub nth: u32,
    pub of: u32,
    /// Whether commits beyond a queue's end are refused, so that it must query the end first.
    pub bounded: bool,
    pub next: BTreeMap<Key, u64>,
    pub ends: BTreeMap<Key, u64>,
}

impl Committer {
    #[must_use]
    pub fn new(group: &str, keys: Keys, nth: u32, of: u32) -> Self {
        let next = BTreeMap::new();
        let ends = BTreeMap::new();
        Self { group: group.into(), keys, nth, of, bounded: false, next, ends }
    }
}

impl Generator for Committer {
    fn call(&mut self, _: u64, draining: bool, random: &mut StdRng) -> Option<Call> {
        let nth = random.random_range(0..self.keys.count);
        let group = self.group.clone();
        let key = self.keys.nth(nth);
        let mine = nth % self.of == self.nth;
        if draining || !mine || random.random_bool(0.5) {
            return Some(Call::Query { group, key });
        }
        let next = self.next.entry(key).or_default();
        if self.bounded && self.ends.get(&key).is_none_or(|end| *end <= *next) {
            return Some(Call::MaxOffset { key });
        }
        *next += 1;
        Some(Call::Commit { group, key, offset: *next })
    }

    fn told(&mut self, call: &Call, outcome: &Outcome) {
        if let (Call::MaxOffset { key }, Outcome::Ok(Response::MaxOffset { offset })) =
            (call, outcome)
        {
            self.ends.insert(*key, *offset);
        }
    }
}
