//! Pull offsets of classic consumer groups, for the count of messages in flight. Known
//! only to the leader, and used for nothing else.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, MutexGuard};

use proto::{ConsumerGroup, Queue, QueueOffset, internal::Unpoisoned};

use super::OffsetOps;
use crate::operations::clients::Names;

/// Positions that are remembered. Beyond it all are forgotten, and learned again.
const MAX_POSITIONS: usize = 262_144;

#[derive(Debug, Default)]
pub(crate) struct PullOffsets(Mutex<Positions>);

#[derive(Debug, Default)]
struct Positions {
    /// The next offset to pull, and the committed offset at the time of the pull.
    by_group: HashMap<ConsumerGroup, HashMap<Queue, (u64, u64)>>,
    len: usize,
}

impl PullOffsets {
    fn lock(&self) -> MutexGuard<'_, Positions> {
        self.0.lock().unpoisoned()
    }

    pub(crate) fn note(&self, group: ConsumerGroup, queue: Queue, next: u64, committed: u64) {
        let mut positions = self.lock();
        if positions.len >= MAX_POSITIONS {
            *positions = Positions::default();
        }
        let before = positions.by_group.entry(group).or_default().insert(queue, (next, committed));
        positions.len += usize::from(before.is_none());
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
        let current = |(queue, (next, committed)): (Queue, (u64, u64))| {
            let now = self.view.committed_offset(group, &queue.topic, queue.id).unwrap_or_default();
            let is_reset = self.view.pending_reset(group, &queue.topic, queue.id).is_some();
            (now.0 >= committed && !is_reset).then_some((queue, QueueOffset(next)))
        };
        positions.into_iter().filter_map(current).collect()
    }
}
