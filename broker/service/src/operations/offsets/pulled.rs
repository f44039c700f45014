//! Pull offsets of classic consumer groups. Only the leader knows them. They show the messages in
//! flight, and which offsets a consumer group has got in this history.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use proto::{ConsumerGroup, Queue, QueueOffset, Topic};

use super::OffsetOps;
use crate::operations::clients::Names;

/// Positions that are remembered. Beyond it all are forgotten, and learned again.
const MAX_POSITIONS: usize = 262_144;

#[derive(Debug, Default)]
pub(crate) struct PullOffsets(Mutex<Positions>);

#[derive(Debug, Default)]
struct Positions {
    by_group: HashMap<ConsumerGroup, HashMap<Queue, Position>>,
    len: usize,
}

#[derive(Debug, Clone, Copy)]
struct Position {
    /// The next offset to pull.
    next: u64,
    /// The committed offset at the time of the pull.
    committed: u64,
    /// The end of the messages that were pulled. The filter may have passed over later ones.
    delivered_end: u64,
    /// The first pull of a message beyond this committed offset, or a later commit that advanced it.
    since: Instant,
}

impl PullOffsets {
    fn lock(&self) -> MutexGuard<'_, Positions> {
        self.0.lock()
    }

    /// `delivered_end` is 0 if the pull has delivered nothing.
    pub(crate) fn note(
        &self,
        group: ConsumerGroup,
        queue: Queue,
        next: u64,
        committed: u64,
        delivered_end: u64,
    ) {
        let mut positions = self.lock();
        if positions.len >= MAX_POSITIONS {
            *positions = Positions::default();
        }

        let queues = positions.by_group.entry(group).or_default();
        let last = queues.get(&queue).copied();
        let since = match last {
            Some(last) if last.committed == committed && last.delivered_end > committed => {
                last.since
            }
            Some(_) | None => Instant::now(),
        };
        let delivered_end = delivered_end.max(last.map_or(0, |last| last.delivered_end)).min(next);

        queues.insert(queue, Position { next, committed, delivered_end, since });
        positions.len += usize::from(last.is_none());
    }

    /// A consumer that has pulled ahead commits many times before its next pull.
    pub(super) fn note_progress(&self, group: &ConsumerGroup, queue: &Queue) {
        let mut positions = self.lock();
        if let Some(position) = positions.by_group.get_mut(group).and_then(|all| all.get_mut(queue))
        {
            position.since = Instant::now();
        }
    }

    pub(crate) fn next(&self, group: &ConsumerGroup, queue: &Queue) -> Option<QueueOffset> {
        Some(QueueOffset(self.lock().by_group.get(group)?.get(queue)?.next))
    }

    /// How long the `committed` offset has stood at a pulled message; `None` if that was not pulled.
    pub(crate) fn uncommitted_for(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        committed: QueueOffset,
    ) -> Option<Duration> {
        let position = *self.lock().by_group.get(group)?.get(queue)?;
        (position.committed..position.delivered_end)
            .contains(&committed.0)
            .then(|| position.since.elapsed())
    }

    pub(super) fn remove_topic(&self, topic: &Topic, groups: &BTreeSet<ConsumerGroup>) {
        let positions = &mut *self.lock();
        for group in groups {
            if let Some(queues) = positions.by_group.get_mut(group) {
                positions.len -= queues.extract_if(|queue, _| queue.topic == *topic).count();
            }
        }
    }

    pub(crate) fn retain(&self, names: &Names) {
        let mut positions = self.lock();
        positions.by_group.retain(|group, queues| {
            queues.retain(|queue, _| names.has_both(group, &queue.topic));
            !queues.is_empty()
        });
        positions.len = positions.by_group.values().map(HashMap::len).sum();
    }

    pub(crate) fn clear(&self) {
        *self.lock() = Positions::default();
    }
}

impl OffsetOps {
    /// The group's pull offsets, without those of queues that were reset or rewound since.
    pub(crate) fn pull_offsets(&self, group: &ConsumerGroup) -> BTreeMap<Queue, QueueOffset> {
        let positions = self.pulled.lock().by_group.get(group).cloned().unwrap_or_default();
        let current = |(queue, Position { next, committed, .. }): (Queue, Position)| {
            let now = self.view.committed_offset(group, &queue.topic, queue.id).unwrap_or_default();
            let is_reset = self.view.pending_reset(group, &queue.topic, queue.id).is_some();
            (now.0 >= committed && !is_reset).then_some((queue, QueueOffset(next)))
        };
        positions.into_iter().filter_map(current).collect()
    }
}
