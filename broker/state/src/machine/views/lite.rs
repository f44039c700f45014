//! Read-only queries on lite topics.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};

use proto::lite::{FIRST_QUEUE, LiteTopic, is_lite};
use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use super::delivery::QueueProgress;
use super::retention::ExpiryBounds;
use crate::machine::base::Effect;
use crate::machine::catalog::keys::lite::LiteQueue;
use crate::machine::lite::queues::BLOCK;
use crate::machine::state::State;
use crate::store::ConsumerGroupId;

/// The next messages of a lite topic that are available to a subscriber.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LiteAvailability {
    /// The lite topic is consumed, deleted, or not subscribed to.
    Nothing,
    /// Unacknowledged messages, whose deliveries expire at this time.
    Redelivery(Timestamp),
    /// New messages from this offset on.
    Fresh(QueueOffset),
}

/// A lite topic, for administrators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiteTopicStats {
    pub queue: QueueId,
    pub lite: LiteQueue,
    /// The progress of the requested consumer group.
    pub progress: Option<QueueProgress>,
    pub subscribers: Vec<ClientId>,
}

/// The lite topics and messages that an expiry scan selected for deletion.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Expiry {
    /// Lite topics to delete entirely.
    pub to_delete: Vec<QueueId>,
    /// Lite topics to trim, each with the time before which its messages are deleted.
    pub to_trim: Vec<(QueueId, Timestamp)>,
    /// Where the scan continues.
    pub next: Option<QueueId>,
}

/// Maximum lite topics per scan, which blocks `apply`.
const SCAN: usize = 4096;
/// Messages that one command deletes with their lite topics.
const DELETED_MESSAGES: u64 = 1024;

impl State {
    /// The queue of a lite topic, if it exists.
    #[must_use]
    pub fn lite_queue(&self, topic: &Topic, name: &LiteTopic) -> Option<QueueId> {
        self.catalog.topic(topic)?.lite().id(name)
    }

    /// The lite topics that a client subscribes to; `None` if there are none.
    #[must_use]
    pub fn lite_subscriptions(
        &self,
        group: &ConsumerGroup,
        client: &ClientId,
    ) -> Option<&BTreeSet<LiteTopic>> {
        self.catalog.lite_group(group)?.by_client.get(client)
    }

    /// Up to `most` of the lite topics that a consumer group reads, in order after a name: those that
    /// its clients subscribe to, or with a wildcard all that its parent has.
    pub fn subscribed_after(
        &self,
        group: &ConsumerGroup,
        after: Option<&LiteTopic>,
        most: usize,
    ) -> Vec<&LiteTopic> {
        let Some(group) = self.catalog.lite_group(group) else { return Vec::new() };
        if group.wildcard.is_none() {
            let range = (after.map_or(Unbounded, Excluded), Unbounded);
            let subscribed = group.by_name.range::<LiteTopic, _>(range);
            return subscribed.map(|(name, _)| name).take(most).collect();
        }

        let parent = group.attributes.bind_topic.as_ref().and_then(|name| self.catalog.topic(name));
        let Some(parent) = parent else { return Vec::new() };
        let all = parent.lite().by_name(after.map_or("", LiteTopic::as_str));
        all.map(|(_, lite)| &lite.name).filter(|name| Some(*name) != after).take(most).collect()
    }

    /// The names that a consumer group or one of its clients subscribes to, each with all its
    /// subscribers, in the range of [`Self::lite_topics`]. Also the number of all its subscriptions.
    pub fn subscribed(
        &self,
        group: &ConsumerGroup,
        client: Option<&ClientId>,
        prefix: &str,
        after: &str,
        most: usize,
    ) -> (Vec<(&LiteTopic, &[ClientId])>, usize) {
        let Some(group) = self.catalog.lite_group(group) else { return (Vec::new(), 0) };
        let range = (if after < prefix { Included(prefix) } else { Excluded(after) }, Unbounded);
        let (names, total): (Vec<_>, _) = match client.map(|client| group.by_client.get(client)) {
            None => {
                let names = group.by_name.range::<str, _>(range).map(|(name, _)| name);
                (names.take(most).collect(), group.subscriptions)
            }
            Some(Some(names)) => (names.range::<str, _>(range).take(most).collect(), names.len()),
            Some(None) => (Vec::new(), 0),
        };
        let names = names.into_iter().take_while(|name| name.as_str().starts_with(prefix));
        (names.map(|name| (name, group.subscribers(name))).collect(), total)
    }

    /// The consumer groups that subscribe to the lite topic in `queue`, by name or by a wildcard.
    pub(super) fn lite_subscribed_groups(
        &self,
        topic: &Topic,
        queue: QueueId,
    ) -> impl Iterator<Item = ConsumerGroupId> {
        let lite = self.catalog.topic(topic).and_then(|parent| parent.lite().get(queue));
        self.catalog.lite.bound_to(topic).filter(move |id| {
            let both = lite.zip(self.catalog.lite.group(*id));
            both.is_some_and(|(lite, group)| group.reads(&lite.name))
        })
    }

    pub fn next_of_lite(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        client: &ClientId,
        queue: QueueId,
    ) -> LiteAvailability {
        if !self.catalog.is_subscribed(group, topic, client, queue) {
            return LiteAvailability::Nothing;
        }
        let ids = self.catalog.groups.id(group).zip(self.catalog.topics.id(topic));
        let subscription = ids.and_then(|(group, topic)| self.subscriptions.get(group, topic));
        if let Some(block) =
            subscription.and_then(|subscription| subscription.in_flight.blocks.get(queue, BLOCK))
        {
            return LiteAvailability::Redelivery(block.ready_at());
        }
        let progress = self.progress(group, topic, queue).filter(|at| at.next < at.max);
        progress.map_or(LiteAvailability::Nothing, |at| LiteAvailability::Fresh(at.next))
    }

    /// Adds an effect for each subscriber of the lite topics that the effects so far concern.
    pub(crate) fn notify_subscribers(&self, effects: &mut Vec<Effect>) {
        let mut more = Vec::new();
        for effect in effects.iter() {
            let (only, topic, queue) = match effect {
                Effect::Appended { topic, queue } => (None, topic, *queue),
                Effect::Visible { group, topic, queue, .. }
                | Effect::Reset { group, topic, queue, .. } => (Some(group), topic, *queue),
                _ => continue,
            };
            let parent = is_lite(queue).then(|| self.catalog.topic(topic)).flatten();
            let Some(lite) = parent.and_then(|parent| parent.lite().get(queue)) else { continue };
            for id in self.catalog.lite.bound_to(topic) {
                let group = self.catalog.groups.name(id);
                if only.is_none_or(|only| only == group) {
                    let clients =
                        self.catalog.lite.group(id).expect("it is bound").subscribers(&lite.name);
                    more.extend(clients.iter().map(|client| Effect::LiteChanged {
                        group: group.clone(),
                        client: client.clone(),
                        queue,
                    }));
                }
            }
        }
        effects.append(&mut more);
    }

    /// How many lite topics a parent has.
    #[must_use]
    pub fn lite_topic_count(&self, topic: &Topic) -> usize {
        self.catalog.topic(topic).map_or(0, |parent| parent.lite().len())
    }

    /// The queues of a parent's lite topics, in the order of creation.
    pub fn lite_queues(&self, topic: &Topic) -> impl Iterator<Item = QueueId> {
        self.lite_queues_from(topic, FIRST_QUEUE)
    }

    /// The same, starting at a queue.
    pub fn lite_queues_from(&self, topic: &Topic, first: QueueId) -> impl Iterator<Item = QueueId> {
        let parent = self.catalog.topic(topic).into_iter();
        parent.flat_map(move |parent| parent.lite().from(first)).map(|(queue, _)| queue)
    }

    /// The lite topics whose names begin with `prefix`, ascending from `prefix` or after `after`.
    pub fn lite_topics(
        &self,
        topic: &Topic,
        group: Option<&ConsumerGroup>,
        prefix: &str,
        after: &str,
        most: usize,
    ) -> Vec<LiteTopicStats> {
        let Some(parent) = self.catalog.topic(topic) else { return Vec::new() };
        let subscribed = group.and_then(|group| self.catalog.lite_group(group));
        let found = parent.lite().by_name(prefix.max(after));
        let found = found.skip_while(|(_, lite)| lite.name.as_str() == after);
        let found = found.take_while(|(_, lite)| lite.name.as_str().starts_with(prefix));
        let stats = found.take(most).map(|(queue, lite)| LiteTopicStats {
            queue,
            lite: lite.clone(),
            progress: group.and_then(|group| self.progress(group, topic, queue)),
            subscribers: subscribed
                .map(|group| group.subscribers(&lite.name).to_vec())
                .unwrap_or_default(),
        });
        stats.collect()
    }

    /// Scans a batch of lite topics, starting at a queue. Those whose last message was stored
    /// before `idle_before` expire entirely. The others are trimmed according to `bounds`.
    pub fn lite_expiry(
        &self,
        topic: &Topic,
        from: QueueId,
        idle_before: Timestamp,
        bounds: ExpiryBounds,
    ) -> Expiry {
        let mut expiry = Expiry::default();
        let mut messages = 0;
        let all = self.catalog.topic(topic).into_iter().flat_map(|parent| parent.lite().from(from));
        for (scanned, (queue, lite)) in all.enumerate() {
            if scanned == SCAN || messages >= DELETED_MESSAGES {
                expiry.next = Some(queue);
                break;
            }
            let idle = lite.last < idle_before;
            if lite.messages() == 0 || idle && lite.messages() <= DELETED_MESSAGES {
                expiry.to_delete.push(queue);
                messages += lite.messages().max(1);
            } else if idle {
                expiry.to_trim.push((queue, idle_before));
            } else if lite.first < bounds.first_before {
                expiry.to_trim.push((queue, bounds.keep_since));
            }
        }
        expiry
    }
}
