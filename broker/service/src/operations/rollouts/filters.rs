//! Keeps the recorded filters of a subscription in step with those of its members.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

use proto::{Filter, TagFilter};
use proto::{
    internal::Unpoisoned,
    v2::{FilterExpression, FilterType},
};
use tokio::time::timeout_at;

use super::RolloutOps;
use crate::machine::base::level;
use crate::machine::rollouts::PutFilters;
use crate::machine::{Command, State};
use crate::replica::{Error, SubscriptionKey};
use crate::settings::deletion::DeletionLimit;

/// A filter that a wider one has replaced is retired after this long without a member. A classic
/// member that has reconnected is unknown until its next heartbeat, for up to 30 s.
const REPLACED_GRACE: Duration = Duration::from_secs(40);

/// The recorded filters that no member has, and since when this leader has seen that.
pub(super) type Absences = Vec<(Filter, Instant)>;

impl RolloutOps {
    /// Whether [`Self::filters`] may find any.
    pub(crate) fn may_have_filters(&self, key: &SubscriptionKey) -> bool {
        self.members.disagree(key) || self.recorded(key).is_some()
    }

    /// The filters that a read must respect; `None` while the members agree. The leader first records
    /// those that are new.
    pub(crate) async fn filters(
        &self,
        key: &SubscriptionKey,
        deadline: Instant,
    ) -> Result<Option<Arc<[Filter]>>, Error> {
        if !self.may_have_filters(key) {
            return Ok(None);
        }

        let recorded = self.recorded(key).unwrap_or_default();
        let has_news = with_filters(recorded.to_vec(), self.members.filters(key)) != *recorded;
        if has_news && self.replica.is_leader() {
            Box::pin(self.update_filters(key, deadline)).await?;
        }
        Ok(self.recorded(key))
    }

    pub(crate) fn recorded(&self, key: &SubscriptionKey) -> Option<Arc<[Filter]>> {
        self.view.read(|state| state.rollout_filters(&key.group, &key.topic).cloned())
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

        self.absences().retain(|key, _| keys.contains(key));
        keys
    }

    /// Starts all grace periods again, since members may have come and gone under another leader.
    pub(crate) fn clear(&self) {
        self.absences().clear();
    }

    /// Records the members' new filters, and retires those whose grace period has ended.
    pub(crate) async fn update_filters(
        &self,
        key: &SubscriptionKey,
        deadline: Instant,
    ) -> Result<(), Error> {
        if self.changed_filters(key).is_none() {
            return Ok(());
        }

        let turn = timeout_at(deadline.into(), self.recording.lock()).await;
        let _turn = turn.map_err(|_| Error::Unknown)?;
        // A new leader may not have applied the last list yet.
        self.replica.catch_up(deadline).await?;
        let Some(filters) = self.changed_filters(key) else { return Ok(()) };

        let SubscriptionKey { group, topic } = key;
        let command = PutFilters {
            group: group.clone(),
            topic: topic.clone(),
            filters: filters.iter().map(expression).collect(),
        };
        self.replica.administer(&Command::PutFilters(command), deadline).await?;

        match filters.len() {
            0 => tracing::info!(%group, %topic, "rollout ended"),
            filters => tracing::info!(%group, %topic, filters, "filters of a rollout recorded"),
        }
        // Requests may have waited for a retired filter, or have dropped a plan under the old list.
        self.replica.readers.wake_topic(topic);
        self.replica.waiting.wake_next(key);
        Ok(())
    }

    /// The list that should be recorded, unless it is already.
    fn changed_filters(&self, key: &SubscriptionKey) -> Option<Vec<Filter>> {
        if !self.view.read(|state| may_have_rollout(state, key)) {
            return None;
        }
        let recorded = self.recorded(key).unwrap_or_default();
        let present = self.present_filters(key);

        let remaining = self.remaining_grace(key, &recorded, &present);
        let kept = recorded.iter().zip(remaining).filter(|(_, left)| *left != Some(Duration::ZERO));
        let filters = with_filters(kept.map(|(filter, _)| filter.clone()).collect(), present);
        (filters != *recorded).then_some(filters)
    }

    /// For each recorded filter, the time until it is retired; `None` if its grace period has not begun.
    pub(super) fn remaining_grace(
        &self,
        key: &SubscriptionKey,
        recorded: &[Filter],
        present: &[Filter],
    ) -> Vec<Option<Duration>> {
        // While all members are down, nothing shows which version will come back.
        let is_paused = present.is_empty() && self.view.consumer_group(&key.group).is_some();
        let present: Vec<Filter> = present.iter().cloned().map(recordable).collect();
        let full_grace = self.replica.limits().duration(DeletionLimit::RolloutGrace);

        let mut all_absences = self.absences();
        let absences = all_absences.entry(key.clone()).or_default();
        let earlier = std::mem::take(absences);

        let mut remaining = Vec::new();
        for filter in recorded {
            if is_paused || present.contains(filter) {
                remaining.push(None);
                continue;
            }

            let known = earlier.iter().find(|(absent, _)| absent == filter);
            let since = known.map_or_else(Instant::now, |(_, since)| *since);
            absences.push((filter.clone(), since));

            let is_replaced = present.iter().any(|wider| covers(wider, filter));
            let grace = if is_replaced { full_grace.min(REPLACED_GRACE) } else { full_grace };
            remaining.push(Some(grace.saturating_sub(since.elapsed())));
        }
        remaining
    }

    fn absences(&self) -> MutexGuard<'_, HashMap<SubscriptionKey, Absences>> {
        self.absences.lock().unpoisoned()
    }
}

/// Whether `wider` is known to match every message that `filter` matches.
fn covers(wider: &Filter, filter: &Filter) -> bool {
    let Filter::Tags(wider) = wider else { return false };
    let Some(wider) = wider.hashes() else { return true };
    let Filter::Tags(tags) = filter else { return false };

    tags.hashes().is_some_and(|tags| tags.iter().all(|tag| wider.contains(tag)))
}

fn may_have_rollout(state: &State, key: &SubscriptionKey) -> bool {
    state.level() >= level::ROLLOUTS
        && state.topic(&key.topic).is_some()
        && state.bound_topic(&key.group) != Some(&key.topic)
}

/// Appends the missing filters to a list. One filter alone is no rollout, so that list is empty.
fn with_filters(mut list: Vec<Filter>, filters: Vec<Filter>) -> Vec<Filter> {
    for filter in filters {
        if list.len() < PutFilters::MAX_FILTERS && !list.contains(&filter) {
            let filter = recordable(filter);
            if !list.contains(&filter) {
                list.push(filter);
            }
        }
    }

    if list.len() == 1 {
        list.clear();
    }
    list
}

/// A filter near the limits may exceed them when it is printed. It is then recorded as `*`.
fn recordable(filter: Filter) -> Filter {
    let parsed = Filter::from_expression(Some(&expression(&filter)));
    if parsed.as_ref() == Ok(&filter) { filter } else { Filter::Tags(TagFilter::ALL) }
}

fn expression(filter: &Filter) -> FilterExpression {
    let kind = match filter {
        Filter::Tags(_) => FilterType::Tag,
        Filter::Sql(_) => FilterType::Sql,
    };
    FilterExpression { r#type: kind.into(), expression: filter.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_filter_with_all_its_tags_covers_another() {
        let tags = |text: &str| Filter::Tags(text.parse().unwrap());
        let sql = Filter::Sql(Arc::new("a > 1".parse().unwrap()));

        assert!(covers(&tags("a || b"), &tags("a")));
        assert!(covers(&tags("*"), &sql));
        assert!(!covers(&tags("a"), &tags("a || b")));
        assert!(!covers(&tags("a"), &tags("*")));
        assert!(!covers(&sql, &tags("a")));
    }
}
