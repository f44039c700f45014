//! Counts and logs the messages that are deleted before they expire.

use std::collections::BTreeMap;

use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};
use tracing::warn;

use super::RetentionOps;
use crate::monitoring::EvictionCause;

/// The messages that an eviction deletes from one topic.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    messages: u64,
    unread: BTreeMap<ConsumerGroup, u64>,
}

impl Eviction {
    /// Counts the messages below an offset in each queue. Call it before they are deleted.
    pub(crate) fn of(ops: &RetentionOps, topic: &Topic, ends: &[(QueueId, QueueOffset)]) -> Self {
        ops.view.read(|state| {
            let messages = ends.iter().filter_map(|(queue, end)| {
                let held = state.topic(topic)?.offsets(*queue)?;
                held.end.min(*end).0.checked_sub(held.start.0)
            });
            Eviction { messages: messages.sum(), unread: state.unread_below(topic, ends) }
        })
    }

    pub(crate) fn add(&mut self, other: Eviction) {
        self.messages += other.messages;
        for (group, unread) in other.unread {
            *self.unread.entry(group).or_default() += unread;
        }
    }

    pub(crate) fn report(self, ops: &RetentionOps, topic: &Topic, cause: EvictionCause) {
        if self.messages > 0 {
            ops.replica.metrics.evictions.evicted(topic, cause, self.messages);
        }
        for (group, messages) in self.unread {
            warn!(%group, %topic, messages, cause = cause.as_str(), "unread messages were evicted");
            ops.replica.metrics.evictions.evicted_unread(group, topic, cause, messages);
        }
    }
}
