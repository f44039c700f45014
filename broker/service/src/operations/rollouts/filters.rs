//! Keeps the recorded filters of a subscription in step with those of its members.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use parking_lot::MutexGuard;
use proto::v2::FilterExpression;
use proto::{Filter, TagFilter};
use tokio::time::timeout_at;

use super::RolloutOps;
use super::roster::{Observation, Present, Roster, covers};
use crate::machine::rollouts::{
    FilterList, FilterStatus, PutRollout, RecordedFilter, RolloutFilters,
};
use crate::machine::{Command, Rejection, State};
use crate::monitoring::guards::Guard;
use crate::replica::{Error, SubscriptionKey};
use crate::settings::deletion::DeletionLimit;

impl RolloutOps {
    /// Whether [`Self::filters`] may find any.
    pub(crate) fn may_have_filters(&self, key: &SubscriptionKey) -> bool {
        self.members.disagree(key) || self.recorded(key).is_some()
    }

    /// The filters that a read must respect; `None` while the members agree. The leader first records
    /// those that are new, or have returned.
    pub(crate) async fn filters(
        &self,
        key: &SubscriptionKey,
        deadline: Instant,
    ) -> Result<Option<Arc<RolloutFilters>>, Error> {
        if !self.may_have_filters(key) {
            return Ok(None);
        }

        let recorded = self.recorded(key).unwrap_or_default();
        let is_news = |filter: &Filter| match status_in(&recorded, filter) {
            Some(status) => status == FilterStatus::Departed,
            None => recorded.filters.len() < FilterList::MAX_FILTERS,
        };
        if self.members.filters(key).iter().any(is_news) && self.replica.is_leader() {
            Box::pin(self.update_filters(key, deadline)).await?;
        }
        Ok(self.recorded(key))
    }

    pub(crate) fn recorded(&self, key: &SubscriptionKey) -> Option<Arc<RolloutFilters>> {
        self.view.read(|state| state.rollout_filters(&key.group, &key.topic).cloned())
    }

    /// Whether a member of a rollout may have reported this filter.
    pub(crate) fn may_be_reported(recorded: &RolloutFilters, filter: &Filter) -> bool {
        status_in(recorded, filter).is_some() || recorded.filters.len() >= FilterList::MAX_FILTERS
    }

    /// The subscriptions that have a rollout, or may need one.
    pub(crate) fn subscriptions(&self) -> HashSet<SubscriptionKey> {
        let mut keys = self.members.disagreeing();
        keys.extend(self.view.list(
            |state| state.rollouts.by_topic(),
            |state, id, rollouts| {
                let topic = state.catalog.topics.get(*id).name();
                let key = |group| SubscriptionKey { group, topic: topic.clone() };
                Vec::from_iter(rollouts.keys().cloned().map(key))
            },
        ));

        self.rosters().retain(|key, _| keys.contains(key));
        self.waits.retain(&keys);
        keys
    }

    /// Starts all grace periods again, since members may have come and gone under another leader.
    pub(crate) fn clear(&self) {
        self.rosters().clear();
        self.waits.clear();
    }

    /// Records the members' new filters, and retires those whose grace period has ended.
    pub(crate) async fn update_filters(
        &self,
        key: &SubscriptionKey,
        deadline: Instant,
    ) -> Result<(), Error> {
        let recorded = self.recorded(key).unwrap_or_default();
        if self.derive(key, &recorded) != *recorded {
            self.change(key, deadline, |recorded| self.derive(key, recorded)).await?;
        }
        Ok(())
    }

    /// The awaited filters, for [`Self::adopt`] on another broker group.
    pub(crate) fn awaited_expressions(&self, key: &SubscriptionKey) -> Vec<FilterExpression> {
        self.recorded(key).unwrap_or_default().awaited().map(Filter::to_expression).collect()
    }

    /// Joins the rollout of another broker group, which knows the members and their order better.
    pub(crate) async fn adopt(
        &self,
        key: &SubscriptionKey,
        expressions: &[FilterExpression],
        deadline: Instant,
    ) -> Result<(), Error> {
        let merge = |recorded: &RolloutFilters| {
            let mut merged = RolloutFilters { filters: Vec::new(), ..*recorded };
            let parse = |expression| Filter::from_expression(Some(expression)).ok();
            let own =
                recorded.filters.iter().filter(|known| known.status != FilterStatus::Departed);
            let own = own.map(|known| known.filter.clone());
            for filter in expressions.iter().filter_map(parse).chain(own) {
                if merged.status_of(&filter).is_none() {
                    let status = recorded.status_of(&filter).unwrap_or(FilterStatus::Awaited);
                    merged.filters.push(RecordedFilter { filter, status });
                }
            }

            self.rosters().remove(key);
            self.derive(key, &merged)
        };
        self.change(key, deadline, merge).await
    }

    /// Ends the wait of an ordered consumer group. Returns false if it has no ordered rollout.
    pub(crate) async fn release(
        &self,
        key: &SubscriptionKey,
        dry_run: bool,
        deadline: Instant,
    ) -> Result<bool, Error> {
        let SubscriptionKey { group, topic } = key;
        self.replica.catch_up(deadline).await?;
        let is_ordered_rollout = self.view.read(|state| {
            state.topic(topic).ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
            state.group(group).ok_or(Rejection::GroupNotFound)?;
            Ok::<_, Error>(state.rollout_filters(group, topic).is_some() && may_wait(state, key))
        })?;
        if !is_ordered_rollout || dry_run {
            return Ok(is_ordered_rollout);
        }

        // A filter without members is retired, so that it is awaited again if it returns.
        let release = |recorded: &RolloutFilters| {
            let observation = self.observe(key);
            let mut released = recorded.clone();
            released.filters.retain(|known| observation.members_of(&known.filter).is_some());
            released.filters.iter_mut().for_each(|known| known.status = FilterStatus::Released);
            if released.filters.len() > 1 { released } else { RolloutFilters::default() }
        };
        self.change(key, deadline, release).await?;

        tracing::warn!(%group, %topic, "an administrator has released a rollout; members skip the messages that their own filter rejects");
        Ok(true)
    }

    /// Replaces the recorded filters with those that `next` derives from them.
    async fn change(
        &self,
        key: &SubscriptionKey,
        deadline: Instant,
        next: impl FnOnce(&RolloutFilters) -> RolloutFilters,
    ) -> Result<(), Error> {
        let turn = timeout_at(deadline.into(), self.recording.lock()).await;
        let _turn = turn.map_err(|_| Error::Unknown)?;
        // A new leader may not have applied the last list yet.
        self.replica.catch_up(deadline).await?;

        let recorded = self.recorded(key).unwrap_or_default();
        let changed = next(&recorded);
        if changed == *recorded {
            return Ok(());
        }
        self.replica.administer(&command(key, &changed), deadline).await?;

        log_change(key, &recorded, &changed);

        // Requests may have waited for a filter, or have dropped a plan under the old list.
        if changed.awaited().count() < recorded.awaited().count() {
            self.waits.remove(key);
        }
        self.replica.readers.wake_topic(&key.topic);
        self.replica.waiting.wake_next(key);
        Ok(())
    }

    /// The filters that should be recorded in place of these.
    fn derive(&self, key: &SubscriptionKey, recorded: &RolloutFilters) -> RolloutFilters {
        let SubscriptionKey { group, topic } = key;
        if !self.view.read(|state| may_have_rollout(state, key)) {
            return self.recorded(key).as_deref().cloned().unwrap_or_default();
        }
        if !self.replica.is_on(Guard::Rollouts) {
            return RolloutFilters::default();
        }

        let observation = self.observe(key);
        let mut rosters = self.rosters();
        let filters =
            rosters.entry(key.clone()).or_default().update(&recorded.filters, &observation);
        drop(rosters);

        let has_locks = self.view.read(|state| {
            let is_fifo = state.group(group).is_some_and(|config| config.fifo);
            !is_fifo && state.is_ordered_group(group, topic)
        });
        let has_locked = !filters.is_empty() && (recorded.has_locked || has_locks);
        RolloutFilters { filters, has_locked }
    }

    pub(super) fn observe(&self, key: &SubscriptionKey) -> Observation {
        let mut present = self.present_members(key);
        for Present { filter, .. } in &mut present {
            *filter = recordable(filter.clone());
        }

        let is_paused = present.is_empty()
            && self.view.consumer_group(&key.group).is_some()
            && !self.has_member_without_topic(key);

        // Only a pull consumer waits because of its topic.
        let SubscriptionKey { group, topic } = key;
        let is_ordered = self.view.read(|state| state.is_ordered_in_rollout(group, topic))
            || self.view.read(|state| state.is_ordered_topic(topic))
                && self.has_pull_consumer(group);

        Observation {
            present,
            is_paused,
            is_ordered,
            full_grace: self.replica.limits().duration(DeletionLimit::RolloutGrace),
            now: Instant::now(),
        }
    }

    pub(super) fn rosters(&self) -> MutexGuard<'_, HashMap<SubscriptionKey, Roster>> {
        self.rosters.lock()
    }
}

fn log_change(key: &SubscriptionKey, before: &RolloutFilters, after: &RolloutFilters) {
    let SubscriptionKey { group, topic } = key;
    match after.filters.len() {
        0 => tracing::info!(%group, %topic, "rollout ended"),
        filters => tracing::info!(%group, %topic, filters, "filters of a rollout recorded"),
    }

    for filter in before.awaited() {
        let has_departed = after.status_of(filter) == Some(FilterStatus::Departed);
        if has_departed && !after.awaited().any(|wider| covers(wider, filter)) {
            tracing::warn!(
                %group, %topic, %filter,
                "the members with an older filter have left, so the messages that only it wants are \
                 skipped; an offset reset brings them back"
            );
        }
    }
}

fn may_have_rollout(state: &State, key: &SubscriptionKey) -> bool {
    state.topic(&key.topic).is_some() && state.bound_topic(&key.group) != Some(&key.topic)
}

/// Whether some member may wait at the messages of another, instead of setting them aside.
fn may_wait(state: &State, SubscriptionKey { group, topic }: &SubscriptionKey) -> bool {
    state.is_ordered_in_rollout(group, topic) || state.is_ordered_topic(topic)
}

fn status_in(recorded: &RolloutFilters, filter: &Filter) -> Option<FilterStatus> {
    recorded.status_of(filter).or_else(|| recorded.status_of(&recordable(filter.clone())))
}

fn command(key: &SubscriptionKey, recorded: &RolloutFilters) -> Command {
    let SubscriptionKey { group, topic } = key.clone();
    let filters = recorded.filters.iter().map(|known| (known.filter.to_expression(), known.status));
    let list = FilterList { filters: filters.collect(), has_locked: recorded.has_locked };

    Command::PutRollout(PutRollout { group, topic, list })
}

/// A filter near the limits may exceed them when it is printed. It is then recorded as `*`.
fn recordable(filter: Filter) -> Filter {
    let parsed = Filter::from_expression(Some(&filter.to_expression()));
    if parsed.as_ref() == Ok(&filter) { filter } else { Filter::Tags(TagFilter::ALL) }
}
