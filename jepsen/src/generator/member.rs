//! Generates a group member's reads of its assigned queues, starting at the group's offsets.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::rngs::StdRng;

use super::Generator;
use super::presence::{Action, Presence};
use crate::history::{Call, Key, Outcome, Response};

/// A member's position in an assigned queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    /// The next offset to read; `None` until it has queried the group's offset.
    pub next: Option<u64>,
    /// The last offset that it committed, or found committed.
    pub committed: u64,
}

/// A member of a group whose queues are assigned exclusively.
#[derive(Debug)]
pub struct Member {
    pub presence: Presence,
    /// Its assigned queues.
    pub share: BTreeMap<Key, Position>,
}

impl Member {
    #[must_use]
    pub fn new(presence: Presence) -> Self {
        Self { presence, share: BTreeMap::new() }
    }

    /// Polls a random assigned queue, or commits its position.
    fn read(&mut self, random: &mut StdRng) -> Option<Call> {
        let nth = random.random_range(0..self.share.len().max(1));
        let (key, position) = self.share.iter_mut().nth(nth)?;
        let group = self.presence.group.clone();
        let key = *key;
        Some(match position.next {
            None => Call::Resume { group, key },
            Some(next) if position.committed < next && random.random_bool(0.25) => {
                position.committed = next;
                Call::Commit { group, key, offset: next }
            }
            Some(next) => Call::Poll { key, from: Some(next), group: Some(group) },
        })
    }
}

impl Generator for Member {
    fn call(&mut self, now: u64, _: bool, random: &mut StdRng) -> Option<Call> {
        match self.presence.turn(now, random) {
            Action::Idle => None,
            Action::Change(call) => {
                self.share.clear();
                Some(call)
            }
            Action::Consume if random.random_bool(0.2) => {
                let Presence { group, member, .. } = &self.presence;
                Some(Call::Assignment { group: group.clone(), member: member.clone() })
            }
            Action::Consume => self.read(random),
        }
    }

    fn told(&mut self, call: &Call, outcome: &Outcome) {
        let Outcome::Ok(answer) = outcome else { return };
        match (call, answer) {
            (_, Response::Assignment { keys }) => {
                self.share.retain(|key, _| keys.contains(key));
                for key in keys {
                    self.share.entry(*key).or_default();
                }
            }
            (Call::Resume { key, .. }, Response::Resume { offset }) => {
                self.share.insert(*key, Position { next: Some(*offset), committed: *offset });
            }
            (Call::Poll { key, .. }, Response::Poll { entries, .. }) => {
                if let (Some(position), Some(last)) = (self.share.get_mut(key), entries.last()) {
                    position.next = Some(last.offset.saturating_add(1));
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
    fn a_stalled_member_resumes_at_its_position() {
        let position = Position { next: Some(5), committed: 5 };
        let presence = Presence {
            inside: true,
            still_until: 10 * MS,
            ..Presence::new("billing", "member-1", 0)
        };
        let mut member = Member { share: [(7, position)].into(), ..Member::new(presence) };
        let mut random = StdRng::seed_from_u64(1);
        assert_eq!(member.call(9 * MS, false, &mut random), None);
        let resumed = Call::Poll { key: 7, from: Some(5), group: Some("billing".into()) };
        assert!(
            (0..50).any(|_| member.call(10 * MS, false, &mut random).as_ref() == Some(&resumed))
        );
    }
}
