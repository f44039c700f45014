//! Generates reads of a log by offset, from its start or any position, and queries of its bounds.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Generator, Keys};
use crate::history::{Call, Key, Message, Outcome, Response};

const MAX_LOOKUPS: usize = 64;

#[derive(Debug)]
pub struct Reader {
    pub keys: Keys,
    /// Whether it also polls random earlier offsets, queries bounds, and looks messages up.
    pub seeks: bool,
    pub next: BTreeMap<Key, u64>,
    pub lookups: Vec<(Key, Message)>,
}

impl Reader {
    #[must_use]
    pub fn new(keys: Keys) -> Self {
        Self { keys, seeks: true, next: BTreeMap::new(), lookups: Vec::new() }
    }
}

impl Generator for Reader {
    fn call(&mut self, _: u64, draining: bool, random: &mut StdRng) -> Option<Call> {
        let key = self.keys.nth(random.random_range(0..self.keys.count));
        let next = self.next.get(&key).copied().unwrap_or(0);
        if self.seeks && !draining {
            match random.random_range(0..8) {
                0 => return Some(Call::MaxOffset { key }),
                1 => return Some(Call::MinOffset { key }),
                2 => {
                    let (key, id) = self.lookups.pop()?;
                    return Some(Call::Lookup { key, id });
                }
                3 => {
                    let from = random.random_range(0..=next);
                    return Some(Call::Poll { key, from: Some(from), group: None });
                }
                _ => {}
            }
        }
        Some(Call::Poll { key, from: Some(next), group: None })
    }

    fn told(&mut self, call: &Call, outcome: &Outcome) {
        if let (Call::Poll { key, .. }, Outcome::Ok(Response::Poll { entries, .. })) =
            (call, outcome)
            && let Some(last) = entries.last()
        {
            // After a seek it resumes at its furthest offset, since stale reads occur at the end.
            let next = self.next.entry(*key).or_default();
            *next = last.offset.saturating_add(1).max(*next);
            if self.lookups.len() < MAX_LOOKUPS {
                self.lookups.push((*key, last.id));
            }
        }
    }
}
