//! Counts and logs the messages that are deleted early or unread.

use std::collections::BTreeMap;

use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};
use tracing::warn;

use super::RetentionOps;
use crate::monitoring::EvictionCause;

/// The messages that a limit deletes from one topic.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    messages: u64,
    pub(super) unread: BTreeMap<ConsumerGroup, u64>,
}

impl Eviction {
    /// Counts the messages below an offset of a queue. Call it before they are deleted.
    pub(crate) fn of(ops: &RetentionOps, topic: &Topic, queue: QueueId, end: QueueOffset) -> Self {
        let rejected = ops.rejected.of(topic);
        ops.view.read(|state| {
            let held =
                state.topic(topic).and_then(|known| known.offsets(queue)).unwrap_or_default();
            let end = end.min(held.end);
            let mut unread = state.awaited_below(topic, queue, end);
            if let Some(rejected) = &rejected {
                let waiters = rejected.waiters(state, topic, queue);
                let still_waits = |group: &ConsumerGroup| {
                    waiters.iter().any(|waiter| waiter.group == *group && waiter.from < end)
                };
                unread.retain(|group, _| still_waits(group));
            }

            Eviction { messages: state.held_below(topic, queue, end), unread }
        })
    }

    pub(crate) fn add(&mut self, other: Eviction) {
        self.messages += other.messages;
        for (group, unread) in other.unread {
            *self.unread.entry(group).or_default() += unread;
        }
    }

    pub(crate) fn report(self, ops: &RetentionOps, topic: &Topic, cause: EvictionCause) {
        if self.messages > 0 && cause != EvictionCause::Time {
            ops.replica.metrics.evictions.evicted(topic, cause, self.messages);
        }
        for (group, messages) in self.unread {
            warn!(%group, %topic, messages, cause = cause.as_str(), "unread messages were evicted");
            ops.replica.metrics.evictions.evicted_unread(group, topic, cause, messages);
        }
    }
}
