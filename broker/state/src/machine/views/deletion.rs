//! Queries for the preview of a deletion.

use std::collections::BTreeSet;

use proto::lite::is_lite;
use proto::remoting::retry_topic;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::dead_letters::commands::DEAD_LETTER_QUEUE;
use crate::machine::state::State;

impl State {
    pub fn readers_of(&self, topic: &Topic) -> Vec<ConsumerGroup> {
        let Some(id) = self.catalog.topics.id(topic) else { return Vec::new() };
        let groups = self.subscriptions.groups_of(id).into_iter();
        groups.map(|group| self.catalog.groups.name(group).clone()).collect()
    }

    /// The readers of a topic, and the consumer groups that are bound to it.
    pub fn groups_reading(&self, topic: &Topic) -> BTreeSet<ConsumerGroup> {
        let bound = self.catalog.lite.bound_to(topic);
        let bound = bound.map(|id| self.catalog.groups.name(id).clone());
        bound.chain(self.readers_of(topic)).collect()
    }

    pub fn topics_read_by(&self, group: &ConsumerGroup) -> BTreeSet<Topic> {
        let mut topics: BTreeSet<_> =
            self.catalog.bound_topic(group).into_iter().cloned().collect();
        if let Some(id) = self.catalog.groups.id(group) {
            for (topic, _) in self.subscriptions.of_group(id) {
                topics.insert(self.catalog.topics.get(topic).name().clone());
            }
        }
        topics
    }

    /// The retained messages of a queue below an offset.
    pub fn held_below(&self, topic: &Topic, queue: QueueId, end: QueueOffset) -> u64 {
        let held = self.topic(topic).and_then(|known| known.offsets(queue)).unwrap_or_default();
        end.min(held.end).0.saturating_sub(held.start.0)
    }

    /// The messages below `ends` in the queues that no consumer group reads.
    pub fn without_reader(&self, topic: &Topic, ends: &[(QueueId, QueueOffset)]) -> u64 {
        let Some(id) = self.catalog.topics.id(topic) else { return 0 };
        let groups = self.subscriptions.groups_of(id);

        let mut count = 0;
        for &(queue, end) in ends {
            let reads = |group: &_| {
                !is_lite(queue) || self.subscriptions.next_and_known(*group, id, queue).1
            };
            if !groups.iter().any(reads)
                && self.lite_subscribed_groups(topic, queue).next().is_none()
            {
                count += self.held_below(topic, queue, end);
            }
        }
        count
    }

    /// The classic retries that wait for their time, or for the consumer group.
    pub fn pending_retries(&self, group: &ConsumerGroup) -> u64 {
        let Some(id) = self.catalog.topics.id(&retry_topic(group)) else { return 0 };
        self.timers.pending(id) + self.unconsumed(id, self.catalog.groups.id(group))
    }

    /// The first dead letters from an offset on that were neither resent nor redriven.
    pub fn first_pending_dead_letters(
        &self,
        letters: &Topic,
        from: QueueOffset,
        most: usize,
    ) -> Vec<QueueOffset> {
        let Some((id, known)) = self.catalog.topics.find(letters) else { return Vec::new() };
        let held = known.offsets(DEAD_LETTER_QUEUE).unwrap_or_default();
        let first = held.start.max(from).max(self.redriven_to(letters, DEAD_LETTER_QUEUE));

        (first.0..held.end.0)
            .map(QueueOffset)
            .filter(|offset| !self.dead_letters.resent.contains(&(id, DEAD_LETTER_QUEUE, *offset)))
            .take(most)
            .collect()
    }

    pub fn is_pending_dead_letter(&self, letters: &Topic, offset: QueueOffset) -> bool {
        let Some((id, known)) = self.catalog.topics.find(letters) else { return false };

        known.offsets(DEAD_LETTER_QUEUE).is_some_and(|held| held.contains(&offset))
            && offset >= self.redriven_to(letters, DEAD_LETTER_QUEUE)
            && !self.dead_letters.resent.contains(&(id, DEAD_LETTER_QUEUE, offset))
    }

    pub fn half_messages(&self, topic: &Topic) -> u64 {
        self.catalog.topics.id(topic).map_or(0, |id| self.transactions.of_topic(id).len() as u64)
    }

    /// The half messages of a topic that were parked before a time.
    pub fn parked_messages(&self, topic: &Topic, before: Timestamp) -> u64 {
        let Some(id) = self.catalog.topics.id(topic) else { return 0 };
        let halves = self.transactions.of_topic(id).into_iter();
        let halves = halves.filter_map(|number| self.transactions.get(number));
        halves.filter(|half| half.is_parked_before(before)).count() as u64
    }
}
