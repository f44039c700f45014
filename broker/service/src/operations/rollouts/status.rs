//! Describes rollouts for operators.

use proto::admin::{RolloutFilter, RolloutStatus};
use proto::clock::millis;
use proto::{ConsumerGroup, Topic};

use super::RolloutOps;
use crate::machine::rollouts::Rollout;
use crate::machine::{State, TopicState};
use crate::replica::SubscriptionKey;

impl RolloutOps {
    pub(crate) fn statuses(&self, group: &ConsumerGroup) -> Vec<RolloutStatus> {
        let topics: Vec<Topic> = self
            .view
            .read(|state| state.rollouts_of(group).map(|(topic, _)| topic.clone()).collect());
        let keys = topics.into_iter().map(|topic| SubscriptionKey { group: group.clone(), topic });
        keys.map(|key| self.status(&key)).collect()
    }

    pub(crate) fn status(&self, key: &SubscriptionKey) -> RolloutStatus {
        let SubscriptionKey { group, topic } = key;
        let mut status = RolloutStatus::default();
        status.topic = topic.to_string();

        let recorded = self.recorded(key).unwrap_or_default();
        let remaining = self.remaining_grace(key, &recorded, &self.present_filters(key));
        for (filter, left) in recorded.iter().zip(remaining) {
            let mut described = RolloutFilter::default();
            described.expression = filter.to_string();
            described.retired_in_ms = left.map(millis);
            status.filters.push(described);
        }

        self.view.read(|state| {
            status.waiting = state.rollout(group, topic).map_or(0, Rollout::set_aside_count);
            status.ordered = !recorded.is_empty() && waits_in_order(state, key);

            if status.ordered {
                let queues = state.topic(topic).map_or(0, TopicState::readable);
                status.waiting = state.lag_in(group, topic, 0..queues);
            }
        });
        status
    }
}

/// Whether the members wait at each other's messages, instead of setting them aside.
fn waits_in_order(state: &State, key: &SubscriptionKey) -> bool {
    let SubscriptionKey { group, topic } = key;

    // Pull consumers take no locks, and wait in an ordered topic.
    let sets_aside = state.rollout(group, topic).is_some_and(|known| !known.set_aside.is_empty());
    state.is_ordered_group(group, topic) || (state.is_ordered_topic(topic) && !sets_aside)
}
