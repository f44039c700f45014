//! Describes rollouts for operators.

use proto::admin::{RolloutFilter, RolloutStatus};
use proto::clock::millis;
use proto::{ConsumerGroup, Filter, QueueId, QueueOffset, Topic};

use super::RolloutOps;
use super::roster::{Observation, covers};
use super::waits::Wait;
use crate::machine::rollouts::{FilterStatus, RecordedFilter, Rollout, RolloutFilters};
use crate::machine::{State, TopicState};
use crate::monitoring::guards::Guard;
use crate::replica::SubscriptionKey;
use crate::replica::guards::Consumer;

impl RolloutOps {
    pub(crate) fn report_set_aside(&self, consumer: Consumer<'_>) {
        let reason = "only a member with another filter wants them, so they are set aside";
        self.replica.report_guard(Guard::Rollouts, consumer, &reason);
    }

    pub(crate) fn report_wait(&self, consumer: Consumer<'_>, queue: QueueId, offset: QueueOffset) {
        let reason = format_args!(
            "the order waits at offset {offset} of queue {queue} for a member with another filter"
        );
        self.replica.report_guard(Guard::Rollouts, consumer, &reason);
    }

    pub(crate) fn statuses(&self, group: &ConsumerGroup) -> Vec<RolloutStatus> {
        let topics: Vec<Topic> = self
            .view
            .read(|state| state.rollouts_of(group).map(|(topic, _)| topic.clone()).collect());
        let keys = topics.into_iter().map(|topic| SubscriptionKey { group: group.clone(), topic });
        keys.map(|key| self.status(&key)).collect()
    }

    pub(crate) fn status(&self, key: &SubscriptionKey) -> RolloutStatus {
        let SubscriptionKey { group, topic } = key;
        let mut status = RolloutStatus { topic: topic.to_string(), ..Default::default() };

        let recorded = self.recorded(key).unwrap_or_default();
        let observation = self.observe(key);
        let waits = self.current_waits(key, &recorded);
        status.filters = self.describe_filters(key, &recorded, &observation, &waits);
        status.blocked_ms = waits.iter().map(|wait| millis(wait.since.elapsed())).max();

        // Without members, or with one awaited filter that all have, nothing waits for the rollout.
        let present = || observation.present.iter().map(|present| &present.filter);
        let may_block = present().any(|reader| recorded.awaited().any(|to| !covers(reader, to)));
        self.view.read(|state| {
            status.waiting = state.rollout(group, topic).map_or(0, Rollout::set_aside_count);
            status.ordered = !recorded.filters.is_empty() && waits_in_order(state, key);

            if status.ordered && may_block {
                let queues = state.topic(topic).map_or(0, TopicState::readable);
                status.waiting = state.lag_in(group, topic, 0..queues);
            }
        });
        status
    }

    fn current_waits(&self, key: &SubscriptionKey, recorded: &RolloutFilters) -> Vec<Wait> {
        let mut waits = self.waits.recent(key);
        waits.retain(|wait| {
            let committed = self.view.committed_offset(&key.group, &key.topic, wait.queue);
            committed.is_none_or(|committed| committed <= wait.offset)
                && recorded.awaited().any(|filter| !covers(&wait.reader, filter))
        });
        waits
    }

    fn describe_filters(
        &self,
        key: &SubscriptionKey,
        recorded: &RolloutFilters,
        observation: &Observation,
        waits: &[Wait],
    ) -> Vec<RolloutFilter> {
        if recorded.filters.is_empty() {
            return Vec::new();
        }

        let mut rosters = self.rosters();
        let roster = rosters.entry(key.clone()).or_default();
        // The task that records the result may not have seen the last departure yet.
        roster.update(&recorded.filters, observation);

        let is_waited_for =
            |filter: &Filter| waits.iter().any(|wait| !covers(&wait.reader, filter));
        let describe = |RecordedFilter { filter, status }: &RecordedFilter| RolloutFilter {
            expression: filter.to_string(),
            retired_in_ms: roster
                .remaining_grace(filter, &recorded.filters, observation)
                .map(millis),
            blocking: *status == FilterStatus::Awaited && is_waited_for(filter),
            released: *status == FilterStatus::Released,
        };
        recorded.filters.iter().map(describe).collect()
    }
}

/// Whether the members wait at each other's messages, instead of setting them aside.
fn waits_in_order(state: &State, key: &SubscriptionKey) -> bool {
    let SubscriptionKey { group, topic } = key;

    // Pull consumers take no locks, and wait in an ordered topic.
    let sets_aside = state.rollout(group, topic).is_some_and(|known| !known.set_aside.is_empty());
    state.is_ordered_in_rollout(group, topic) || (state.is_ordered_topic(topic) && !sets_aside)
}
