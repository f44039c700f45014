//! Applies `RemoveDrainedTopic`: removes a topic from this broker group once it has no pending
//! data.

use proto::trace;
use proto::{ConsumerGroup, QueueId, Topic, queues::is_internal};

use crate::machine::base::{Outcome, Rejection, level};
use crate::machine::catalog::{DeleteTopic, RemoveDrainedTopic};
use crate::machine::state::State;
use crate::store::{ConsumerGroupId, TopicId};

/// The pending data that removing a topic would lose.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Undrained {
    /// Number of writable queues. Those of an internal topic do not count.
    pub writable: u32,
    /// Unconsumed messages by consumer group. If the topic has no group, all its messages count,
    /// under `None`.
    pub unconsumed: Vec<(Option<ConsumerGroup>, u64)>,
    pub delayed: u64,
    pub half: u64,
}

impl State {
    /// The checks are part of the command, so no send can come between them and the deletion.
    pub(crate) fn remove_drained_topic(
        &mut self,
        c: RemoveDrainedTopic,
    ) -> Result<Outcome, Rejection> {
        let undrained = self.undrained_of(&c.topic).ok_or(Rejection::TopicNotFound)?;
        if undrained.writable > 0 {
            return Err(Rejection::TopicOpen);
        }

        // The rejection reports the backlog of the consumer group that is furthest behind.
        let is_drained = undrained == Undrained::default();
        if !is_drained {
            let messages = undrained.unconsumed.iter().map(|(_, count)| *count).max().unwrap_or(0);
            let Undrained { delayed, half, .. } = undrained;
            return Err(Rejection::TopicNotDrained { messages, delayed, half });
        }

        Ok(self.delete_topic(DeleteTopic { topic: c.topic }))
    }

    /// Whether this broker group had topics and has none left, as after its retirement.
    pub fn has_lost_all_topics(&self) -> bool {
        self.catalog.topics.is_empty() && self.catalog.topics.next_id() > TopicId(0)
    }

    /// Whether a topic has no retained, delayed or half message, or does not exist.
    pub fn is_empty_topic(&self, name: &Topic) -> bool {
        self.catalog.topics.find(name).is_none_or(|(id, topic)| {
            let mut heads = topic.queues_from(QueueId(0)).map(|queue| topic.any_head(queue));
            heads.all(|head| head.min == head.max)
                && self.timers.pending(id) == 0
                && self.transactions.of_topic(id).is_empty()
        })
    }

    /// `None` if there is no such topic.
    pub fn undrained_of(&self, name: &Topic) -> Option<Undrained> {
        let (id, topic) = self.catalog.topics.find(name)?;
        let mut groups: Vec<_> = self.subscriptions.groups_of(id).into_iter().map(Some).collect();
        // Traces are history: nobody is expected to consume them.
        let holds_traces = name.as_str() == trace::TOPIC && self.core.level >= level::TRACES;
        if groups.is_empty() && !holds_traces {
            groups.push(None);
        }
        let counts = groups.into_iter().map(|group| (group, self.unconsumed(id, group)));
        let named = |(group, count): (Option<_>, u64)| {
            (count > 0).then(|| (group.map(|group| self.catalog.groups.name(group).clone()), count))
        };
        Some(Undrained {
            writable: if is_internal(name) { 0 } else { topic.config().queues },
            unconsumed: counts.filter_map(named).collect(),
            delayed: self.timers.pending(id),
            half: self.transactions.of_topic(id).len() as u64,
        })
    }

    /// Dead letters that were resent or redriven count as consumed.
    pub(crate) fn unconsumed(&self, id: TopicId, group: Option<ConsumerGroupId>) -> u64 {
        let topic = self.catalog.topics.get(id);
        let subscription = group.and_then(|group| self.subscriptions.get(group, id));
        let rollout =
            group.and_then(|group| self.rollouts.get(id, self.catalog.groups.name(group)));
        let in_queue = |queue| {
            let head = topic.any_head(queue);
            let progress =
                subscription.map(|subscription| subscription.of(queue)).unwrap_or_default();
            let redriven =
                self.dead_letters.redriven.get(&(id, queue)).copied().unwrap_or_default();
            let next = progress.next.max(head.min).max(redriven);
            let resent = self.dead_letters.resent_from(id, queue, next);
            let set_aside = rollout.and_then(|rollout| rollout.set_aside.get(&queue));
            let passed = set_aside.map_or(0, |offsets| offsets.count_below(next));
            head.max.0.saturating_sub(next.0 + resent) + u64::from(progress.in_flight) + passed
        };
        topic.queues_from(QueueId(0)).map(in_queue).sum()
    }
}
