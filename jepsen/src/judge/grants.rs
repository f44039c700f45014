//! Models deliveries to a consumer group as leases, each with a holder, a message and an interval.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::history::{Answer, Call, Key, Message, Op, Outcome};
use crate::judge::{Case, MS};

/// One delivery of one message.
#[derive(Debug)]
pub(crate) struct Grant<'a> {
    pub op: &'a Op,
    pub id: Message,
    pub key: Key,
    pub offset: Option<u64>,
    pub attempt: u32,
    /// Its place in the answer.
    pub nth: usize,
    invisible: u64,
    /// Changes of the invisible time, in the order of their beginnings.
    changes: Vec<&'a Op>,
    /// When its receive was repeated under the same name; `u64::MAX` if it was not.
    pub asked_again: u64,
}

impl Grant<'_> {
    /// What its receive was named, if it was.
    pub(crate) fn attempt_id(&self) -> Option<&str> {
        match &self.op.call {
            Call::Receive { attempt_id, .. } => attempt_id.as_deref(),
            _ => None,
        }
    }

    /// When others may get the message at the earliest, as things stood at `time`. Who repeats a
    /// receive does not have its answer: if the next one does not arrive either, the server takes
    /// back what both carried.
    pub(crate) fn ends_earliest(&self, time: u64) -> u64 {
        self.expires_earliest(time).min(self.asked_again)
    }

    /// The earliest end of the invisible time, as things stood at `time`, if the delivery was made
    /// as early as it may have been.
    pub(crate) fn expires_earliest(&self, time: u64) -> u64 {
        let mut end = self.op.began + self.invisible;
        for change in self.changes.iter().filter(|c| c.began < time) {
            let changed = change.began + invisible_of(change);
            end = if change.is_ok() { changed } else { end.min(changed) };
        }
        end
    }

    /// The latest end; `u64::MAX` when it cannot be told.
    pub(crate) fn ends_latest(&self) -> u64 {
        let mut end = self.op.ended + self.invisible;
        for change in &self.changes {
            end = if change.is_ok() { change.ended + invisible_of(change) } else { u64::MAX };
        }
        end
    }
}

fn invisible_of(op: &Op) -> u64 {
    match &op.call {
        Call::Receive { invisible_ms, .. } | Call::ChangeInvisible { invisible_ms, .. } => {
            invisible_ms * MS
        }
        _ => 0,
    }
}

/// What one consumer group was given, and what it said to that.
#[derive(Debug, Default)]
pub(crate) struct Deliveries<'a> {
    /// In the order of the receives' beginnings.
    pub grants: Vec<Grant<'a>>,
    /// Places in `grants`, in the order in which the deliveries arrived.
    pub of_message: BTreeMap<Message, Vec<usize>>,
    /// Acks that happened or may have happened.
    pub acks: BTreeMap<Message, Vec<&'a Op>>,
    /// Acks that did not happen.
    refused: BTreeMap<Message, Vec<&'a Op>>,
    /// Receives by topic: each looks at all of its queues.
    receives: BTreeMap<&'a str, Vec<&'a Op>>,
    /// Messages seen in the dead-letter queue, with the first read that showed them.
    pub dead: BTreeMap<Message, &'a Op>,
    /// Whether the dead-letter queue was ever read.
    pub read_dead: bool,
    /// Places in `grants`: a receive that is repeated gets the same handles.
    by_handle: BTreeMap<u64, Vec<usize>>,
    /// Places in `grants` of what the last receive of a name was given.
    by_attempt: BTreeMap<&'a str, Range<usize>>,
}

impl<'a> Deliveries<'a> {
    /// The deliveries of every group that the history knows.
    pub(crate) fn of(case: &Case<'a>) -> BTreeMap<&'a str, Self> {
        let mut groups: BTreeMap<&str, Self> =
            case.plan.groups.iter().map(|g| (g.name.as_str(), Self::default())).collect();
        for op in &case.record.ops {
            if let Call::Receive { group, .. }
            | Call::Ack { group, .. }
            | Call::ChangeInvisible { group, .. }
            | Call::DeadLetters { group } = &op.call
            {
                groups.entry(group).or_default().enter(case, op);
            }
        }
        for group in groups.values_mut() {
            for places in group.of_message.values_mut() {
                places.sort_by_key(|place| group.grants[*place].op.ended);
            }
        }
        groups
    }

    fn enter(&mut self, case: &Case<'a>, op: &'a Op) {
        // A refusal may be that of the second attempt, whose first one was done.
        let asked_twice = case.timeline.leader_was_hit(op);
        match (&op.call, &op.outcome) {
            (Call::Receive { key, attempt_id, .. }, outcome) => {
                self.receives.entry(case.plan.topic(*key)).or_default().push(op);
                let before = attempt_id.as_deref().and_then(|name| self.by_attempt.remove(name));
                self.grants[before.unwrap_or_default()]
                    .iter_mut()
                    .for_each(|grant| grant.asked_again = op.began);
                let Outcome::Ok(Answer::Receive { deliveries, .. }) = outcome else { return };
                if let Some(name) = attempt_id {
                    let first = self.grants.len();
                    self.by_attempt.insert(name, first..first + deliveries.len());
                }
                for (nth, delivery) in deliveries.iter().enumerate() {
                    let place = self.grants.len();
                    self.by_handle.entry(delivery.handle).or_default().push(place);
                    self.of_message.entry(delivery.id).or_default().push(place);
                    self.grants.push(Grant {
                        op,
                        id: delivery.id,
                        key: delivery.key.unwrap_or(*key),
                        offset: delivery.offset,
                        attempt: delivery.attempt,
                        nth,
                        invisible: invisible_of(op),
                        changes: Vec::new(),
                        asked_again: u64::MAX,
                    });
                }
            }
            (Call::Ack { id, .. }, _) if asked_twice || !op.is_failed() => {
                self.acks.entry(*id).or_default().push(op);
            }
            (Call::Ack { id, .. }, _) => self.refused.entry(*id).or_default().push(op),
            (Call::ChangeInvisible { handle, .. }, _) if asked_twice || !op.is_failed() => {
                let places = self.by_handle.get(handle).cloned().unwrap_or_default();
                places.iter().for_each(|place| self.grants[*place].changes.push(op));
                if let Outcome::Ok(Answer::ChangeInvisible { handle }) = &op.outcome {
                    self.by_handle.insert(*handle, places);
                }
            }
            (Call::DeadLetters { .. }, Outcome::Ok(Answer::DeadLetters { ids })) => {
                self.read_dead = true;
                for id in ids {
                    self.dead.entry(*id).or_insert(op);
                }
            }
            _ => {}
        }
    }

    /// The receives that may have found what lies in this queue, by their beginnings.
    pub(crate) fn receives(&self, case: &Case<'_>, key: Key) -> &[&'a Op] {
        self.receives.get(case.plan.topic(key)).map_or(&[], Vec::as_slice)
    }

    /// The deliveries of a message, in the order in which they arrived.
    pub(crate) fn grants_of(&self, id: Message) -> impl Iterator<Item = &Grant<'a>> {
        self.of_message.get(&id).into_iter().flatten().map(|place| &self.grants[*place])
    }

    /// Whether nobody has to get the message any more, as far as the group can tell.
    pub(crate) fn may_be_done(&self, id: Message) -> bool {
        self.acks.contains_key(&id) || self.dead.contains_key(&id)
    }

    /// How many deliveries arrived after somebody had tried to ack the message: nobody wanted those.
    pub(crate) fn unwanted(&self) -> usize {
        let unwanted = |(id, places): (&Message, &Vec<usize>)| {
            let tried = [&self.acks, &self.refused].into_iter().filter_map(|acks| acks.get(id));
            let first = tried.flatten().map(|op| op.began).min().unwrap_or(u64::MAX);
            places.iter().filter(|place| first < self.grants[**place].op.ended).count()
        };
        self.of_message.iter().map(unwanted).sum()
    }

    /// When an ack of the message was first confirmed.
    pub(crate) fn acked(&self, id: Message) -> Option<&'a Op> {
        let acks = self.acks.get(&id)?;
        acks.iter().copied().filter(|op| op.is_ok()).min_by_key(|op| op.ended)
    }

    /// The earliest moment at which an ack of the message may have taken effect.
    pub(crate) fn may_be_acked_from(&self, id: Message) -> u64 {
        let acks = self.acks.get(&id).into_iter().flatten();
        acks.map(|op| op.began).min().unwrap_or(u64::MAX)
    }
}
