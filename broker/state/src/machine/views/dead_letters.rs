//! Queries about dead letters and retries.

use proto::lite::is_lite;
use proto::{ConsumerGroup, Queue, QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::base::Rejection;
use crate::machine::dead_letters::DeadLetterExpired;
use crate::machine::dead_letters::commands::DEAD_LETTER_QUEUE as QUEUE;
use crate::machine::queues::{EntryKey, Retry};
use crate::machine::state::State;
use crate::machine::subscriptions::{Delivery, Handle, InFlightKey};
use crate::store;

/// The destination of a dead letter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReturnTarget {
    Topic(Topic),
    DeletedTopic,
    /// Its lite topic is gone, or it came from no queue.
    Nowhere,
}

impl State {
    /// One command of up to `limit` handles for each topic in which the consumer group has used up
    /// the attempts of a message.
    /// `is_wanted` gets the key of an offloaded message, and `None` for a local one.
    pub fn expired_deliveries(
        &self,
        group: &ConsumerGroup,
        now: Timestamp,
        limit: usize,
        is_wanted: impl Fn(Option<EntryKey>) -> bool,
    ) -> Vec<DeadLetterExpired> {
        let Some(group) = self.catalog.groups.id(group) else { return Vec::new() };
        let subscriptions = self.subscriptions.of_group(group).filter(|(_, subscription)| {
            subscription.in_flight.next_due().is_some_and(|due| due <= now)
        });

        let commands = subscriptions.filter_map(|(topic, subscription)| {
            let handles: Vec<_> = subscription
                .in_flight
                .ended_from_attempt(self.catalog.groups.config(group).max_attempts, now)
                .filter(|&(queue, offset, record)| {
                    let is_offloaded = self.catalog.topics.get(topic).is_offloaded(queue, offset);
                    is_wanted(is_offloaded.then_some((topic, queue, offset)))
                        && self.subscriptions.is_expired(
                            &self.catalog,
                            &InFlightKey { group, topic, queue, offset },
                            &record.delivery,
                            now,
                        )
                })
                .map(|(queue, offset, record)| Handle {
                    queue,
                    offset,
                    delivery: record.delivery.id,
                })
                .take(limit)
                .collect();
            let group = self.catalog.groups.name(group);
            let topic = self.catalog.topics.get(topic).name();
            (!handles.is_empty()).then(|| DeadLetterExpired {
                group: group.clone(),
                topic: topic.clone(),
                handles,
            })
        });
        commands.collect()
    }

    /// Whether a handle is of the last attempt of an auto-renewed, unordered delivery.
    pub fn is_last_push_attempt(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        handle: Handle,
    ) -> bool {
        let Some((group, topic)) = self.catalog.groups.id(group).zip(self.catalog.topics.id(topic))
        else {
            return false;
        };
        let place = InFlightKey { group, topic, queue: handle.queue, offset: handle.offset };
        self.subscriptions.find(&place).map(|record| record.delivery).is_some_and(|delivery| {
            delivery.auto_renew
                && delivery.order.is_none()
                && self.catalog.groups.config(group).is_exhausted(delivery.attempt)
        })
    }

    /// The retry record of an entry, if it has one; rejected if the queue does not hold the entry.
    ///
    /// # Errors
    /// The store failed.
    pub fn retry_record(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Result<Option<Retry>, Rejection>, store::Error> {
        match self.catalog.check_retained(topic, queue, offset) {
            Ok(topic) => self.queues.retry_at(&self.catalog, (topic, queue, offset)).map(Ok),
            Err(rejection) => Ok(Err(rejection)),
        }
    }

    /// The attempts that receives and pops have made at each of these messages, or that it was moved
    /// here with. Empty if none has any.
    pub fn attempts_so_far(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        offsets: impl Iterator<Item = QueueOffset>,
    ) -> Vec<u32> {
        let Some((group, topic)) = self.catalog.groups.id(group).zip(self.catalog.topics.id(topic))
        else {
            return Vec::new();
        };
        let in_flight = self
            .subscriptions
            .get(group, topic)
            .map_or(0, |subscription| subscription.of(queue).in_flight);
        if in_flight == 0 && self.dead_letters.exclusive.is_empty() {
            return Vec::new();
        }
        let attempts = |offset| {
            let place = InFlightKey { group, topic, queue, offset };
            let made = self.subscriptions.find(&place).map_or(0, |record| record.delivery.attempt);
            made.max(self.dead_letters.inherited_attempts(&place))
        };
        offsets.map(attempts).collect()
    }

    /// The first unacknowledged deliveries of a queue, up to `limit` and to the first ordered one.
    pub fn unordered_deliveries(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        limit: usize,
    ) -> Vec<(QueueOffset, Delivery)> {
        let ids = self.catalog.groups.id(group).zip(self.catalog.topics.id(&queue.topic));
        let subscription = ids.and_then(|(group, topic)| self.subscriptions.get(group, topic));
        let all = subscription
            .into_iter()
            .flat_map(|subscription| subscription.in_flight.deliveries_of(queue.id));
        all.take_while(|(_, delivery)| delivery.order.is_none()).take(limit).collect()
    }

    /// The number of dead letters that were resent individually.
    pub fn resent_dead_letters(&self, name: &Topic) -> u64 {
        let topic = self.catalog.topics.id(name);
        topic.map_or(0, |topic| self.dead_letters.resent_from(topic, QUEUE, QueueOffset(0)))
    }

    /// The number of retained dead letters that were neither resent nor redriven.
    pub fn pending_dead_letters(&self, name: &Topic) -> u64 {
        let Some((topic, letters)) = self.catalog.topics.find(name) else { return 0 };
        let held = letters.offsets(QUEUE).unwrap_or_default();
        let first = held.start.max(self.dead_letters.redriven_to(&self.catalog, name, QUEUE));
        held.end.0.saturating_sub(first.0 + self.dead_letters.resent_from(topic, QUEUE, first))
    }

    /// The attempts of a dead letter, and whether it was resent or redriven.
    pub fn dead_letter_status(
        &self,
        name: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Option<(u32, bool)>, store::Error> {
        let Some(topic) = self.catalog.topics.id(name) else { return Ok(None) };
        let letter = (topic, queue, offset);
        let resent = offset < self.dead_letters.redriven_to(&self.catalog, name, queue)
            || self.dead_letters.resent.contains(&letter);
        Ok(self.dead_letters.origin(letter)?.map(|origin| (origin.attempts, resent)))
    }

    /// Whether the consumer group is among the recipients of a message.
    pub fn is_for(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> bool {
        if self.dead_letters.exclusive.is_empty() {
            return true;
        }
        let only = self
            .catalog
            .topics
            .id(topic)
            .and_then(|topic| self.dead_letters.recipient((topic, queue, offset)));
        only.is_none() || only == self.catalog.groups.id(group)
    }

    /// The next offset to redrive in a dead-letter queue.
    #[must_use]
    pub fn redriven_to(&self, topic: &Topic, queue: QueueId) -> QueueOffset {
        self.dead_letters.redriven_to(&self.catalog, topic, queue)
    }

    /// Where the dead letter at `offset` would return to.
    pub fn return_target(
        &self,
        letters: &Topic,
        offset: QueueOffset,
    ) -> Result<ReturnTarget, store::Error> {
        let Some(id) = self.catalog.topics.id(letters) else { return Ok(ReturnTarget::Nowhere) };
        let Some(origin) = self.dead_letters.origin((id, QUEUE, offset))? else {
            return Ok(ReturnTarget::Nowhere);
        };

        Ok(match self.catalog.topics.find_id(origin.topic) {
            Some(topic) if !is_lite(origin.queue) || topic.offsets(origin.queue).is_some() => {
                ReturnTarget::Topic(topic.name().clone())
            }
            None if !is_lite(origin.queue) => ReturnTarget::DeletedTopic,
            Some(_) | None => ReturnTarget::Nowhere,
        })
    }
}
