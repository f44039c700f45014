//! Queries about offloaded messages that the object records can answer.

use std::ops::Range;

use proto::{QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::queues::EntryKey;
use crate::machine::state::State;
use crate::machine::tier::{Object, TieredTopic};
use crate::store::{self, TopicId};

/// Maximum objects that one round of retention drops from a topic. Applying reads their records.
pub(super) const MAX_EXPIRED_OBJECTS: u64 = 1024;

impl State {
    pub fn tiered_topic(&self, topic: &Topic) -> Option<&TieredTopic> {
        self.tier.topics.get(&self.catalog.topics.id(topic)?)
    }

    /// The size of the messages that count against a topic's size limit.
    pub fn topic_bytes(&self, topic: &Topic) -> u64 {
        self.stored_bytes(topic).saturating_sub(self.copies_of(topic).bytes)
    }

    /// The size of a topic's messages, with its copies.
    pub fn stored_bytes(&self, topic: &Topic) -> u64 {
        self.retained_of(topic).bytes
            + self.tiered_topic(topic).map_or(0, |tiered| tiered.offloaded_bytes)
    }

    /// `Some` if the queue retains the message, and only an object holds it.
    pub fn offloaded(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Option<EntryKey> {
        if self.tier.topics.is_empty() {
            return None;
        }
        let (id, known) = self.catalog.topics.find(topic)?;
        known.is_offloaded(queue, offset).then_some((id, queue, offset))
    }

    /// The object of an offloaded message.
    pub fn object_of(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Option<Object>, store::Error> {
        self.offloaded(topic, queue, offset).map_or(Ok(None), |key| self.tier.object_at(key))
    }

    /// Where a queue begins in the first offloaded object that has a message from `time` or later.
    pub fn object_start_at(
        &self,
        topic: &Topic,
        queue: QueueId,
        time: Timestamp,
    ) -> Result<Option<QueueOffset>, store::Error> {
        let Some(id) = self.catalog.topics.id(topic) else { return Ok(None) };
        let cold = self.tier.cold(id);
        let number =
            self.tier.partition_point(id, cold.clone(), |record| record.last_time < time.0)?;

        let object = cold.contains(&number).then(|| self.tier.object(id, number)).transpose()?;
        Ok(object.map(|object| object.record.range(queue).start))
    }

    /// When a message entered its queue. For an offloaded one it is interpolated within its object.
    pub fn entry_time(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Option<Timestamp>, store::Error> {
        let Some(Object { record, .. }) = self.object_of(topic, queue, offset)? else {
            return Ok(self.entry(topic, queue, offset)?.map(|entry| entry.visible));
        };
        let range = record.range(queue);
        let span = record.last_time.saturating_sub(record.first_time);
        let steps = (range.end.0 - range.start.0 - 1).max(1);
        Ok(Some(Timestamp(
            record.first_time + span.saturating_mul(offset.0 - range.start.0) / steps,
        )))
    }

    /// When the oldest message from `start(queue)` on that the replicas hold entered its queue.
    /// Lite topics do not count.
    pub fn oldest_local_time(
        &self,
        topic: &Topic,
        start: impl Fn(QueueId) -> QueueOffset,
    ) -> Result<Option<Timestamp>, store::Error> {
        let Some(known) = self.topic(topic) else { return Ok(None) };
        let mut times = Vec::new();
        for queue in (0..known.readable()).map(QueueId) {
            let first = self.entry(topic, queue, known.local_start(queue).max(start(queue)))?;
            times.extend(first.map(|entry| entry.visible));
        }
        Ok(times.into_iter().min())
    }

    /// The end of a queue's messages in those of the first `most` offloaded objects that are entirely
    /// older than `since`.
    pub(super) fn offloaded_before(
        &self,
        topic: TopicId,
        queue: QueueId,
        since: Timestamp,
        most: u64,
    ) -> Result<QueueOffset, store::Error> {
        let cold = self.tier.cold(topic);
        let searched = cold.start..cold.end.min(cold.start.saturating_add(most));
        match self.tier.partition_point(topic, searched, |record| record.last_time < since.0)? {
            end if end == cold.start => Ok(QueueOffset(0)),
            end => Ok(self.tier.object(topic, end - 1)?.record.range(queue).end),
        }
    }

    /// The offsets at which the oldest offloaded objects of at most `bytes` in all end. It stops at an
    /// object that reaches beyond `end_of` a queue.
    pub(super) fn oldest_offloaded(
        &self,
        topic: TopicId,
        mut bytes: u64,
        end_of: impl Fn(QueueId) -> QueueOffset,
    ) -> Result<Vec<(QueueId, QueueOffset)>, store::Error> {
        let cold = self.tier.cold(topic);
        let mut ends = Vec::new();
        for number in cold.start..cold.end.min(cold.start + MAX_EXPIRED_OBJECTS) {
            let record = self.tier.object(topic, number)?.record;
            let is_kept = |(queue, offsets): (QueueId, Range<QueueOffset>)| {
                let min = self.catalog.topics.get(topic).any_head(queue).min;
                offsets.end > end_of(queue).max(min)
            };
            if record.ranges().any(is_kept) {
                break;
            }

            let mut counted = record.message_bytes;
            for (queue, range) in record.ranges() {
                let first = range.start.max(self.catalog.topics.get(topic).any_head(queue).min);
                self.dead_letters.copies.visit(topic, queue, &(first..range.end), |_, len| {
                    counted = counted.saturating_sub(len);
                })?;
            }

            let Some(left) = bytes.checked_sub(counted.into()) else { break };
            bytes = left;
            ends = record.ranges().map(|(queue, offsets)| (queue, offsets.end)).collect();
        }
        ends.retain(|(queue, end)| self.catalog.topics.get(topic).any_head(*queue).min < *end);
        Ok(ends)
    }
}
