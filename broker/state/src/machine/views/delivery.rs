//! Queries about the progress of consumer groups and their messages in flight.

use std::collections::BTreeMap;
use std::ops::Range;

use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::catalog::TopicState;
use crate::machine::state::State;
use crate::machine::subscriptions::blocks::Block;
use crate::machine::subscriptions::state::Subscription;
use crate::machine::subscriptions::{Delivery, DuePosition, InFlightKey, Record};
use crate::store::{ConsumerGroupId, TopicId};

/// A consumer group's progress in a queue. `committed <= next <= max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueProgress {
    pub queue: QueueId,
    pub min: QueueOffset,
    /// The queue's end offset.
    pub max: QueueOffset,
    /// The first offset that was neither delivered nor filtered out.
    pub next: QueueOffset,
    /// Everything below was acknowledged or filtered out.
    pub committed: QueueOffset,
    /// Deliveries that are not acknowledged.
    pub in_flight: u32,
    /// Messages below `next` that wait until their message group is free.
    pub waiting: u32,
}

impl QueueProgress {
    /// Unconsumed messages, including those that a filter would skip.
    #[must_use]
    pub fn lag(&self) -> u64 {
        self.max.0 - self.next.0 + u64::from(self.in_flight) + u64::from(self.waiting)
    }
}

/// A delivery whose invisible duration has expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DueDelivery {
    pub queue: QueueId,
    pub offset: QueueOffset,
    pub delivery: u64,
    /// The attempt number of the expired delivery; the next is one higher. 0 for a waiting message.
    pub attempt: u32,
    pub due: Timestamp,
    /// Hash of the message group, for ordered deliveries.
    pub block: Option<u64>,
}

fn due_delivery(queue: QueueId, offset: QueueOffset, record: &Record) -> DueDelivery {
    let delivery = &record.delivery;
    DueDelivery {
        queue,
        offset,
        delivery: delivery.id,
        attempt: delivery.attempt,
        due: delivery.due,
        block: delivery.order.map(|order| order.block),
    }
}

/// A client's auto-renewed deliveries in one queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RenewalCandidate {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub queue: QueueId,
    pub client: ClientId,
    /// The earliest deadline among them.
    pub due: Timestamp,
}

impl State {
    /// The first retained offset that was not delivered to the consumer group yet. 0 for an unknown
    /// queue.
    #[must_use]
    pub fn next_offset(&self, group: &ConsumerGroup, topic: &Topic, queue: QueueId) -> QueueOffset {
        let min =
            self.catalog.topic(topic).and_then(|t| t.head(queue)).map_or(QueueOffset(0), |h| h.min);
        match self.ids(group, topic) {
            Some((group, topic)) => self.subscriptions.next(group, topic, queue).max(min),
            None => min,
        }
    }

    /// The consumer group's progress in a queue; `None` if there is no such topic or queue. An
    /// unknown consumer group is at the beginning.
    #[must_use]
    pub fn progress(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
    ) -> Option<QueueProgress> {
        let (id, state) = self.catalog.topics.find(topic)?;
        let subscription =
            self.catalog.groups.id(group).and_then(|g| self.subscriptions.get(g, id));
        progress_in(state, subscription, queue)
    }

    /// [`State::progress`] in those of these queues that exist.
    pub(super) fn progress_of_queues(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queues: Range<u32>,
    ) -> impl Iterator<Item = QueueProgress> {
        let ids = self.ids(group, topic);
        let subscription = ids.and_then(|(group, topic)| self.subscriptions.get(group, topic));
        let topic = self.catalog.topic(topic);
        queues.filter_map(move |queue| progress_in(topic?, subscription, QueueId(queue)))
    }

    /// The consumer group's progress in every queue of every topic that it subscribes to.
    pub fn all_progress(
        &self,
        group: &ConsumerGroup,
    ) -> impl Iterator<Item = (&Topic, QueueProgress)> {
        let group = self.catalog.groups.id(group);
        let subscriptions = group.into_iter().flat_map(|g| self.subscriptions.of_group(g));
        subscriptions.flat_map(|(topic, subscription)| {
            let topic = self.catalog.topics.get(topic);
            (0..topic.readable()).filter_map(move |queue| {
                let progress = progress_in(topic, Some(subscription), QueueId(queue))?;
                Some((topic.name(), progress))
            })
        })
    }

    /// Queues that have undelivered messages for the consumer group, and in-flight capacity for
    /// them (see `limits::IN_FLIGHT_PER_QUEUE`). Ascending from `from`, then wrapping to
    /// 0.
    pub fn backlogged(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        from: QueueId,
    ) -> impl Iterator<Item = QueueId> {
        let found = self.catalog.topics.find(topic);
        let group = self.catalog.groups.id(group);
        found.into_iter().flat_map(move |(id, state)| {
            let queues = state.served();
            let start = if from.0 < queues { from.0 } else { 0 };
            let all = (start..queues).chain(0..start).map(QueueId);
            all.filter(move |queue| self.has_fresh(group, id, state, *queue))
        })
    }

    /// Whether a pop would find a message at `now`, in one queue or in any queue of the topic.
    #[must_use]
    pub fn has_available(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: Option<QueueId>,
        now: Timestamp,
    ) -> bool {
        let fresh = match (queue, self.catalog.topics.find(topic)) {
            (Some(queue), Some((id, state))) => {
                self.has_fresh(self.catalog.groups.id(group), id, state, queue)
            }
            (None, Some(_)) => self.backlogged(group, topic, QueueId(0)).next().is_some(),
            (_, None) => false,
        };
        fresh || self.due_in(group, topic, now).any(|due| queue.is_none_or(|q| q == due.queue))
    }

    /// Up to `limit` deliveries that have expired at `now`, oldest deadline first, in one queue or
    /// in all. They stay listed until they are redelivered.
    #[must_use]
    pub fn due(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: Option<QueueId>,
        now: Timestamp,
        limit: usize,
    ) -> Vec<DueDelivery> {
        let due = self.due_in(group, topic, now);
        due.filter(|due| queue.is_none_or(|q| q == due.queue)).take(limit).collect()
    }

    /// The last delivery of a message that is not acknowledged, and its client.
    pub fn held_delivery(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Option<(Delivery, &ClientId)> {
        let (group, topic) = self.ids(group, topic)?;
        let record = self.subscriptions.find(&InFlightKey { group, topic, queue, offset })?;
        Some((record.delivery, self.subscriptions.client(record.client)))
    }

    /// [`State::due`] for a pop: without lite topics, and without queues beyond the read count.
    pub fn due_in_served(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        from: DuePosition,
        now: Timestamp,
    ) -> impl Iterator<Item = (DuePosition, DueDelivery)> {
        let served = self.catalog.topic(topic).map_or(0, TopicState::served);
        let subscription = self.subscription(group, topic).into_iter();

        let due = subscription.flat_map(move |known| known.in_flight.due_from(from, now));
        due.map(|(position, (queue, offset, record))| {
            (position, due_delivery(queue, offset, record))
        })
        .filter(move |(_, due)| due.queue.0 < served)
    }

    /// Like [`State::due_in_served`], but the highest queue first.
    pub fn due_by_priority(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        now: Timestamp,
    ) -> impl Iterator<Item = DueDelivery> {
        let served = self.catalog.topic(topic).map_or(0, TopicState::served);
        let subscription = self.subscription(group, topic).into_iter();

        let due = subscription.flat_map(move |known| known.in_flight.due_by_priority(now));
        due.map(|(queue, offset, record)| due_delivery(queue, offset, record))
            .filter(move |due| due.queue.0 < served)
    }

    /// [`State::next_due`] for a pop.
    pub fn next_due_in_served(&self, group: &ConsumerGroup, topic: &Topic) -> Option<Timestamp> {
        let (group, topic) = self.ids(group, topic)?;
        let served = self.catalog.topics.get(topic).served();
        self.subscriptions.get(group, topic)?.in_flight.next_due_below(served)
    }

    /// The next delivery deadline of a consumer group on a topic. In the past if a redelivery is
    /// due.
    #[must_use]
    pub fn next_due(&self, group: &ConsumerGroup, topic: &Topic) -> Option<Timestamp> {
        let (group, topic) = self.ids(group, topic)?;
        self.subscriptions.get(group, topic)?.in_flight.next_due()
    }

    /// The first `most` unacknowledged messages of a block, in order: the delivered ones and those
    /// waiting for them.
    #[must_use]
    pub fn block_of(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        block: u64,
        most: usize,
    ) -> Vec<DueDelivery> {
        let ids = self.ids(group, topic);
        let subscription = ids.and_then(|(group, topic)| self.subscriptions.get(group, topic));
        let Some(subscription) = subscription else { return vec![] };
        let messages = subscription.in_flight.blocks.get(queue, block);
        let messages = messages.into_iter().flat_map(Block::messages);
        let held = messages
            .filter_map(|offset| Some((queue, offset, subscription.in_flight.get(queue, offset)?)));
        held.take(most).map(|(queue, offset, record)| due_delivery(queue, offset, record)).collect()
    }

    /// Whether any message of the block is in flight or waiting.
    #[must_use]
    pub fn is_held(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        block: u64,
    ) -> bool {
        let ids = self.ids(group, topic);
        let subscription = ids.and_then(|(group, topic)| self.subscriptions.get(group, topic));
        subscription.is_some_and(|s| s.in_flight.blocks.get(queue, block).is_some())
    }

    /// Whether a receive call with this attempt id would replay an earlier call's messages.
    #[must_use]
    pub fn is_repeated(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        client: &ClientId,
        attempt_id: u64,
    ) -> bool {
        let slot = self.subscriptions.find_client(client);
        let ids = self.ids(group, topic);
        let subscription = ids.and_then(|(group, topic)| self.subscriptions.get(group, topic));
        let (Some(slot), Some(subscription)) = (slot, subscription) else { return false };
        subscription.in_flight.replayable(attempt_id, slot).next().is_some()
    }

    /// The clients and queues with confirmed, auto-renewed deliveries that expire at or before
    /// `until`. Each needs a `Renew` if its client is alive.
    pub fn renewals_of(&self, group: &ConsumerGroup, until: Timestamp) -> Vec<RenewalCandidate> {
        let Some(id) = self.catalog.groups.id(group) else { return Vec::new() };

        let mut found = BTreeMap::new();
        for (topic, subscription) in self.subscriptions.of_group(id) {
            for (queue, _, record) in subscription.in_flight.expiring_renewals(until) {
                let delivery = &record.delivery;
                let longest = delivery.since.plus(proto::limits::AUTO_RENEW_TOTAL);
                if delivery.auto_renew && !delivery.is_unconfirmed() && delivery.due < longest {
                    // The first one visited has the earliest deadline.
                    found.entry((topic, queue, record.client)).or_insert(delivery.due);
                }
            }
        }

        let holding = |((topic, queue, client), due)| RenewalCandidate {
            group: group.clone(),
            topic: self.catalog.topics.get(topic).name().clone(),
            queue,
            client: self.subscriptions.client(client).clone(),
            due,
        };
        found.into_iter().map(holding).collect()
    }

    fn ids(&self, group: &ConsumerGroup, topic: &Topic) -> Option<(ConsumerGroupId, TopicId)> {
        Some((self.catalog.groups.id(group)?, self.catalog.topics.id(topic)?))
    }

    fn due_in(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        now: Timestamp,
    ) -> impl Iterator<Item = DueDelivery> {
        let ids = self.ids(group, topic);
        let subscription = ids.and_then(|(group, topic)| self.subscriptions.get(group, topic));
        let due = subscription.into_iter().flat_map(move |s| s.in_flight.due(now));
        due.map(|(queue, offset, record)| due_delivery(queue, offset, record))
    }

    fn has_fresh(
        &self,
        group: Option<ConsumerGroupId>,
        topic: TopicId,
        state: &TopicState,
        queue: QueueId,
    ) -> bool {
        let Some(head) = state.head(queue) else {
            return false;
        };
        match group {
            Some(group) => {
                self.subscriptions.next(group, topic, queue).max(head.min) < head.max
                    && self.subscriptions.capacity(group, topic, queue) > 0
            }
            None => head.min < head.max,
        }
    }
}

fn progress_in(
    topic: &TopicState,
    subscription: Option<&Subscription>,
    queue: QueueId,
) -> Option<QueueProgress> {
    let head = topic.head(queue)?;
    let progress = subscription.map(|s| s.of(queue)).unwrap_or_default();
    // Expired messages count as consumed.
    let next = progress.next.max(head.min);
    let committed = subscription.map_or(head.min, |s| s.committed(queue)).max(head.min);
    assert!(
        committed <= next && next <= head.max,
        "{committed} <= {next} <= {} must hold",
        head.max,
    );
    Some(QueueProgress {
        queue,
        min: head.min,
        max: head.max,
        next,
        committed,
        in_flight: progress.in_flight - progress.waiting,
        waiting: progress.waiting,
    })
}
