//! Generates a group member's reads of its assigned queues, starting at the group's offsets.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::rngs::StdRng;

use super::Client;
use super::presence::{Presence, Turn};
use crate::history::{Answer, Call, Key, Outcome};

/// How far a member has come in a queue of its share.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Place {
    /// Where it reads on; unknown until it has asked where its group was.
    pub next: Option<u64>,
    /// Up to here it has committed, or found it so.
    pub committed: u64,
}

/// A member of a group that shares its queues out.
#[derive(Debug)]
pub struct Member {
    pub presence: Presence,
    /// What it has to read.
    pub share: BTreeMap<Key, Place>,
}

impl Member {
    #[must_use]
    pub fn new(presence: Presence) -> Self {
        Self { presence, share: BTreeMap::new() }
    }

    /// Reads on in a queue of its share, or says how far it has come.
    fn read(&mut self, random: &mut StdRng) -> Option<Call> {
        let nth = random.random_range(0..self.share.len().max(1));
        let (key, place) = self.share.iter_mut().nth(nth)?;
        let (group, key) = (self.presence.group.clone(), *key);
        Some(match place.next {
            None => Call::Resume { group, key },
            Some(next) if place.committed < next && random.random_bool(0.25) => {
                place.committed = next;
                Call::Commit { group, key, offset: next }
            }
            Some(next) => Call::Poll { key, from: Some(next), group: Some(group) },
        })
    }
}

impl Client for Member {
    fn call(&mut self, now: u64, _: bool, random: &mut StdRng) -> Option<Call> {
        match self.presence.turn(now, random) {
            Turn::Rests => None,
            Turn::Changes(call) => {
                self.share.clear();
                Some(call)
            }
            Turn::Works if random.random_bool(0.2) => {
                let Presence { group, member, .. } = &self.presence;
                Some(Call::Assignment { group: group.clone(), member: member.clone() })
            }
            Turn::Works => self.read(random),
        }
    }

    fn told(&mut self, call: &Call, outcome: &Outcome) {
        let Outcome::Ok(answer) = outcome else { return };
        match (call, answer) {
            (_, Answer::Assignment { keys }) => {
                self.share.retain(|key, _| keys.contains(key));
                for key in keys {
                    self.share.entry(*key).or_default();
                }
            }
            (Call::Resume { key, .. }, Answer::Resume { offset }) => {
                self.share.insert(*key, Place { next: Some(*offset), committed: *offset });
            }
            (Call::Poll { key, .. }, Answer::Poll { entries, .. }) => {
                if let (Some(place), Some(last)) = (self.share.get_mut(key), entries.last()) {
                    place.next = Some(last.offset.saturating_add(1));
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;
    use crate::generator::MS;

    #[test]
    fn who_stood_still_goes_on_where_it_was() {
        let place = Place { next: Some(5), committed: 5 };
        let presence = Presence {
            inside: true,
            still_until: 10 * MS,
            ..Presence::new("billing", "member-1", 0)
        };
        let mut member = Member { share: [(7, place)].into(), ..Member::new(presence) };
        let mut random = StdRng::seed_from_u64(1);
        assert_eq!(member.call(9 * MS, false, &mut random), None);
        let reads_on = Call::Poll { key: 7, from: Some(5), group: Some("billing".into()) };
        assert!(
            (0..50).any(|_| member.call(10 * MS, false, &mut random).as_ref() == Some(&reads_on))
        );
    }
}
