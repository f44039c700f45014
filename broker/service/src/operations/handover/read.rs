//! Remembers how far pull consumers have read the queues of an earlier placement.
//!
//! Some never commit, as Flink without checkpoints, so a hand-over cannot wait for their commits.
//! Decision 48 says when reading is enough. A new leader learns the positions from the next pulls.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use proto::{ConsumerGroup, Queue, QueueId, QueueOffset, Topic};

use super::HandoverOps;
use super::skipped::Basis;
use crate::machine::{State, TopicState};

/// A consumer that commits at all does so within this time. Java moves its offset every 5 s, and
/// sends it every 5 s, for the first time 10 s after its start.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Positions that are remembered. Beyond it all are forgotten, and learned again.
const MAX_POSITIONS: usize = 65_536;

pub(super) type ReadPositions = HashMap<(ConsumerGroup, Queue), ReadPosition>;

/// A pull at or beyond the end of the placement that the committed offset is in.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadPosition {
    basis: Basis,
    offset: QueueOffset,
    /// The first such pull since the last commit.
    since: Instant,
}

impl HandoverOps {
    pub(super) fn read_positions(&self) -> MutexGuard<'_, ReadPositions> {
        self.read.lock()
    }

    /// Notes the offset of a pull whose consumer decides itself whether to commit.
    pub(crate) fn note_read(&self, group: &ConsumerGroup, queue: Queue, offset: QueueOffset) {
        let passed = self.view.read(|state| {
            state.catalog.placement_history(&queue.topic)?;
            let next = state.next_offset(group, &queue.topic, queue.id);
            let end = state.placement_end(&queue.topic, queue.id, next)?;
            let queue_end = state.topic(&queue.topic)?.offsets(queue.id)?.end;
            (end..=queue_end).contains(&offset).then(|| Basis::of(state, group, &queue))
        });
        let Some(basis) = passed else { return };

        let mut positions = self.read_positions();
        if positions.len() >= MAX_POSITIONS {
            positions.clear();
        }
        let key = (group.clone(), queue);
        let known = positions.get(&key).filter(|known| known.basis == basis);
        let since = known.map_or_else(Instant::now, |known| known.since);
        positions.insert(key, ReadPosition { basis, offset, since });
    }

    /// The offset up to which the messages of each queue count as finished, because they were read.
    pub(super) fn read_ends(
        &self,
        state: &State,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> impl Fn(&Queue) -> Option<QueueOffset> {
        let delay = delay_after_reading(state, group, topic);
        move |queue| {
            let position = *self.read_positions().get(&(group.clone(), queue.clone()))?;
            let counts = position.basis == Basis::of(state, group, queue)
                && position.since.elapsed() >= delay?;
            counts.then_some(position.offset)
        }
    }
}

/// How long a hand-over still waits for the commit of messages that were read; `None` for ever.
fn delay_after_reading(state: &State, group: &ConsumerGroup, topic: &Topic) -> Option<Duration> {
    if state.is_ordered_group(group, topic) {
        return None;
    }

    // A client that never commits a message still sends back the 0 at which it was told to start.
    let queues = state.topic(topic).map_or(0, TopicState::readable);
    let has_committed = (0..queues)
        .any(|queue| state.committed_offset(group, topic, QueueId(queue)) > Some(QueueOffset(0)));

    match (state.is_ordered_topic(topic), has_committed) {
        (false, false) => Some(Duration::ZERO),
        (false, true) | (true, false) => Some(COMMIT_TIMEOUT),
        (true, true) => None,
    }
}
