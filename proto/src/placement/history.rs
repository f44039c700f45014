//! The placements of a topic as one broker group remembers them.
//!
//! Each is a placement epoch, an `Epoch`. The failover epoch of a standby region is unrelated.

use super::ranges::NO_OWNER;
use crate::{
    QueueId, QueueOffset, Timestamp,
    admin::{Deduplication, HandoverBacklog, KeyPlacement, KeyRanges, TopicKeys},
    placement_rpc::{Epoch, PlacementHistory},
};

/// The number of placement epochs that a broker group remembers of a topic. Order is not kept
/// across older ones.
pub const MAX_EPOCHS: usize = 256;

/// Why a message may have to wait for messages in other queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arrival {
    /// Its message group came to its queue with the placement of this version.
    MessageGroup(u64),
    /// The whole topic came here, and the message's producer has chosen its queue. Earlier messages
    /// of its message group may be in any queue of the placements below this version.
    Topic(u64),
}

impl Epoch {
    /// The offset of the first message that a queue took under this placement.
    pub fn first_offset(&self, queue: QueueId) -> QueueOffset {
        QueueOffset(self.first_offsets.get(queue.0 as usize).copied().unwrap_or(0))
    }

    /// The keys of one queue.
    pub fn keys_of(&self, queue: QueueId) -> Option<KeyRanges> {
        let only = |owner| u32::from(owner == queue.0 + 1);
        Some(self.keys.as_ref()?.renumbered(only))
    }

    fn queue_of(&self, key: u64) -> Option<QueueId> {
        let owner = self.keys.as_ref().map_or(NO_OWNER, |keys| keys.owner(key));
        owner.checked_sub(1).map(QueueId)
    }
}

impl PlacementHistory {
    /// A history that begins with this placement.
    pub fn starting_with(placement: KeyPlacement, broker: &str) -> Self {
        let epoch = Epoch {
            version: placement.version,
            keys: Some(placement.keys_at(broker)),
            confirmed_ms: Some(0),
            ..Epoch::default()
        };
        let keys = TopicKeys { placement: Some(placement), deduplication: None };
        Self { keys: Some(keys), epochs: vec![epoch] }
    }

    /// Stores the topic's keys. A newer placement begins at `ends`, the end offsets of the queues.
    pub fn update(&mut self, keys: TopicKeys, broker: &str, ends: Vec<u64>) {
        let placement = keys.placement.clone().unwrap_or_default();
        if placement.version > self.version() {
            let own = placement.keys_at(broker);
            let before =
                self.epochs.last().and_then(|epoch| epoch.keys.clone()).unwrap_or_default();
            let gaining_queues: Vec<_> =
                own.gainers(&before).iter().map(|owner| owner - 1).collect();
            self.epochs.push(Epoch {
                version: placement.version,
                keys: Some(own),
                first_offsets: ends,
                is_move: !placement.former.is_empty() && !gaining_queues.is_empty(),
                gaining_queues,
                confirmed_ms: None,
            });
            self.epochs.drain(..self.epochs.len().saturating_sub(MAX_EPOCHS));
        } else if self.placement() != Some(&placement) {
            *self = Self::starting_with(placement, broker);
        }
        self.keys = Some(keys);
    }

    /// Records that all broker groups have had the placement of this version.
    pub fn confirm(&mut self, version: u64, now: Timestamp) {
        for epoch in self.epochs.iter_mut().filter(|epoch| epoch.version <= version) {
            epoch.confirmed_ms.get_or_insert(now.0);
        }
    }

    pub fn placement(&self) -> Option<&KeyPlacement> {
        self.keys.as_ref()?.placement.as_ref()
    }

    pub fn deduplication(&self) -> Option<&Deduplication> {
        self.keys.as_ref()?.deduplication.as_ref()
    }

    /// The version of the current placement.
    pub fn version(&self) -> u64 {
        self.epochs.last().map_or(0, |epoch| epoch.version)
    }

    pub fn is_confirmed(&self) -> bool {
        self.epochs.last().is_none_or(|epoch| epoch.confirmed_ms.is_some())
    }

    /// Whether the last change has moved the whole topic to another broker group.
    pub fn has_moved_away(&self) -> bool {
        self.placement().is_some_and(|placement| !placement.former.is_empty())
            && self.epochs.last().is_some_and(|epoch| !epoch.is_move)
    }

    /// The queue of a key, if it is in this broker group.
    pub fn queue_of(&self, key: u64) -> Option<QueueId> {
        self.epochs.last()?.queue_of(key)
    }

    /// Each change, as the placements before and after it.
    pub fn changes(&self) -> impl DoubleEndedIterator<Item = (&Epoch, &Epoch)> {
        self.epochs.windows(2).map(|pair| (&pair[0], &pair[1]))
    }

    /// The changes that were not confirmed by `since`, newest first.
    pub fn changes_since(&self, since: Timestamp) -> impl Iterator<Item = (&Epoch, &Epoch)> {
        let changes = self.changes().rev();
        changes.take_while(move |(_, after)| after.confirmed_ms.is_none_or(|ms| ms > since.0))
    }

    /// Whether another broker group may have had a key at some time after `since`. Without a key:
    /// whether there was any change. A placement lasts until its successor is confirmed.
    pub fn was_elsewhere(&self, key: Option<u64>, since: Timestamp) -> bool {
        let mut changes = self.changes_since(since);
        changes.any(|(before, _)| key.is_none_or(|key| before.queue_of(key).is_none()))
    }

    /// Whether another broker group may still take a key that this one has gained.
    pub fn is_unconfirmed(&self, key: u64) -> bool {
        self.was_elsewhere(Some(key), Timestamp(u64::MAX))
    }

    /// Whether the whole topic is moving here, and its old queues may still take sends.
    pub fn is_arriving(&self) -> bool {
        self.changes_since(Timestamp(u64::MAX)).any(|(_, after)| after.is_move)
    }

    /// The changes that a consumer group may have to wait for, newest first. It has finished all
    /// messages of the placements below version `finished`.
    fn unfinished(&self, finished: u64) -> impl Iterator<Item = (&Epoch, &Epoch)> {
        self.changes().rev().take_while(move |(_, after)| after.version > finished)
    }

    /// Whether such a consumer group may have to wait in any queue here.
    pub fn has_arrivals(&self, finished: u64) -> bool {
        self.unfinished(finished).any(|(_, after)| !after.gaining_queues.is_empty())
    }

    /// Whether a message may have to wait. `message_group` is 0 for a message without one.
    pub fn arrival(
        &self,
        finished: u64,
        queue: QueueId,
        offset: QueueOffset,
        message_group: u64,
    ) -> Option<Arrival> {
        let mut newest = None;
        for (before, after) in self.unfinished(finished) {
            if offset < after.first_offset(queue) {
                continue;
            }

            let is_here =
                |epoch: &Epoch| message_group != 0 && epoch.queue_of(message_group) == Some(queue);
            if after.is_move && !is_here(after) {
                return Some(Arrival::Topic(newest.unwrap_or(after.version)));
            }
            if after.is_move || is_here(after) && !is_here(before) {
                newest.get_or_insert(after.version);
            }
        }
        newest.map(Arrival::MessageGroup)
    }

    /// The placements with which a queue took over keys that may have to wait, newest first.
    pub fn arrivals_in(&self, finished: u64, queue: QueueId) -> impl Iterator<Item = &Epoch> {
        let epochs = self.unfinished(finished).map(|(_, after)| after);
        epochs.filter(move |epoch| epoch.gaining_queues.binary_search(&queue.0).is_ok())
    }
}

impl HandoverBacklog {
    /// Whether it may have an unfinished message of this message group.
    pub fn may_have(&self, message_group: u64) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.contains(message_group))
            && (self.message_groups.is_empty()
                || self.message_groups.binary_search(&message_group).is_ok())
    }
}
