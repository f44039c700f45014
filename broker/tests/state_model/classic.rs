//! The model and random steps for classic consumers: queue locks, offset rewinds and dead letters.

use std::collections::BTreeMap;

use broker_state::machine::{
    AppendDeadLetter, Command, CommitOffset, FollowReset, NewMessage, Outcome, QueueLocks,
    Rejection, ResetOffsets, ResetTo, State,
};
use proptest::prelude::*;
use proto::{ClientId, ConsumerGroup, Queue, QueueId, QueueOffset, Timestamp};

use crate::model::{ApplyContext, Model};
use crate::steps::{CLIENTS, GROUPS, QUEUES, Step, client, group, topic};

/// The holder of each lock, and when it locked last.
pub(crate) type Locks = BTreeMap<(ConsumerGroup, Queue), (ClientId, u64)>;

const LOCK_MS: u64 = 60_000;
/// The topics that exist from the start.
const TOPICS: usize = 2;

pub(crate) fn step() -> impl Strategy<Value = Step> {
    let queue =
        || (0..TOPICS, 0..QUEUES).prop_map(|(t, id)| Queue { topic: topic(t), id: QueueId(id) });
    let groups = || (0..GROUPS.len()).prop_map(group);
    let locks = || {
        (groups(), 0..CLIENTS.len(), prop::collection::vec(queue(), 0..4))
            .prop_map(|(group, c, queues)| QueueLocks { group, client: client(c), queues })
    };
    let rewind = (queue(), 0..4_u64).prop_map(|(Queue { topic, id }, offset)| {
        Command::RewindOffset(CommitOffset {
            group: group(0),
            topic,
            queue: id,
            offset: QueueOffset(offset),
        })
    });
    let letter = (groups(), queue(), prop::option::of(100..104_u128)).prop_map(
        |(group, Queue { topic, id }, dedupe)| {
            let message =
                NewMessage { tag_hash: 1, key_hashes: vec![2], dedupe, bytes: "hi".into() };
            Command::AppendDeadLetter(AppendDeadLetter {
                group,
                topic,
                queue: id,
                attempts: 3,
                message,
            })
        },
    );
    prop_oneof![
        locks().prop_map(Command::LockQueues),
        locks().prop_map(Command::UnlockQueues),
        rewind,
        letter,
    ]
    .prop_map(Step::Administer)
}

impl Model {
    fn holder(&self, locked: &(ConsumerGroup, Queue), now: u64) -> Option<&ClientId> {
        self.locks.get(locked).filter(|(_, since)| now < since + LOCK_MS).map(|(client, _)| client)
    }

    pub(crate) fn lock_queues(&mut self, at: ApplyContext, c: &QueueLocks, lock: bool) -> Outcome {
        for queue in &c.queues {
            let locked = (c.group.clone(), queue.clone());
            if self.holder(&locked, at.stamp).is_none_or(|holder| *holder == c.client) {
                self.locks.remove(&locked);
                self.locks.extend(lock.then(|| (locked, (c.client.clone(), at.stamp))));
            }
        }
        Outcome::Done
    }

    /// A commit, then an immediately followed reset if the group is further ahead.
    pub(crate) fn rewind_offset(
        &mut self,
        at: ApplyContext,
        c: &CommitOffset,
    ) -> Result<Outcome, Rejection> {
        let to = c.offset.max(QueueOffset(self.min_of(&c.topic, c.queue)));
        let committed = Outcome::OffsetCommitted { offset: to };
        let outcome = self.commit_offset(at, c)?;
        if matches!(outcome, Outcome::OffsetCommitted { offset } if offset <= to) {
            return Ok(outcome);
        }
        let group = c.group.clone();
        let topic = c.topic.clone();
        let queues = vec![(c.queue, ResetTo::Offset(to))];
        self.reset_offsets(
            at,
            &ResetOffsets { group: group.clone(), topic: topic.clone(), queues },
        )?;
        self.follow_reset(&FollowReset { group, topic, queue: c.queue, reset: at.delivery })?;
        Ok(committed)
    }

    pub(crate) fn append_dead_letter(
        &mut self,
        at: ApplyContext,
        c: &AppendDeadLetter,
    ) -> Result<Outcome, Rejection> {
        if !self.topics.contains_key(&c.topic) {
            return Err(Rejection::TopicNotFound);
        }
        let letters = self.dead_letter_topic(at, &c.group, &c.topic);
        let position = at.end - c.message.bytes.len() as u64;
        let placed = self.append_one(at, &letters, QueueId(0), position, &c.message);
        if !placed.repeated {
            self.origins.insert((letters, placed.offset.0), (c.topic.clone(), c.queue));
        }
        Ok(Outcome::Appended { stamp: Timestamp(at.stamp), messages: vec![placed] })
    }
}

/// Checks every lock's holder against the model.
pub(crate) fn check(state: &State, model: &Model) {
    for (g, t, id) in (0..GROUPS.len())
        .flat_map(|g| (0..TOPICS).flat_map(move |t| (0..QUEUES).map(move |id| (g, t, id))))
    {
        let locked = (group(g), Queue { topic: topic(t), id: QueueId(id) });
        let expected = model.holder(&locked, state.log_time().0);
        assert_eq!(state.lock_holder(&locked.0, &locked.1), expected, "{locked:?}");
    }
}
