//! Queries about rollouts.

use std::sync::Arc;

use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};

use crate::machine::rollouts::{OffsetSet, Rollout, RolloutFilters};
use crate::machine::state::State;

impl State {
    pub fn rollout(&self, group: &ConsumerGroup, topic: &Topic) -> Option<&Rollout> {
        if self.rollouts.is_empty() {
            return None;
        }
        self.rollouts.get(self.catalog.topics.id(topic)?, group)
    }

    /// The recorded filters; `None` while the members agree. Lite subscriptions have no rollouts.
    pub fn rollout_filters(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Option<&Arc<RolloutFilters>> {
        let recorded = &self.rollout(group, topic)?.parsed;
        (!recorded.filters.is_empty() && self.bound_topic(group) != Some(topic)).then_some(recorded)
    }

    /// Whether the consumer group is ordered, or has been since its rollout began.
    pub fn is_ordered_in_rollout(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        self.is_ordered_group(group, topic)
            || self.rollout_filters(group, topic).is_some_and(|recorded| recorded.has_locked)
    }

    pub fn rollouts_of(&self, group: &ConsumerGroup) -> impl Iterator<Item = (&Topic, &Rollout)> {
        let rollouts = self.rollouts.of_group(group);
        rollouts.map(|(topic, rollout)| (self.catalog.topics.get(topic).name(), rollout))
    }

    pub fn set_aside(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
    ) -> Option<&OffsetSet> {
        self.rollout(group, topic)?.set_aside.get(&queue)
    }

    pub fn is_set_aside(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> bool {
        self.set_aside(group, topic, queue).is_some_and(|offsets| offsets.contains(offset))
    }

    pub(super) fn set_aside_below(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
        end: QueueOffset,
    ) -> u64 {
        self.set_aside(group, topic, queue).map_or(0, |offsets| offsets.count_below(end))
    }
}
