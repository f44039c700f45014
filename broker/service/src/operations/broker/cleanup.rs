//! Removes what memory still holds of deleted topics and consumer groups: series and rates on every
//! replica, and the leader's tables.
//!
//! Names are compared with the state, so a deletion that arrives in a snapshot counts too.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::run_blocking;
use proto::{ConsumerGroup, Topic};
use tokio::sync::broadcast::error::RecvError;

use super::Broker;
use crate::monitoring::Metrics;

/// Interval between cleanups, apart from the one before each scrape.
const INTERVAL: Duration = Duration::from_mins(1);
/// A consumer group that is not in the state keeps its series for this long after a delivery.
const IDLE_TIMEOUT: Duration = Duration::from_mins(10);

/// Runs until dropped.
pub async fn run(broker: Arc<Broker>) {
    let mut changes = broker.view.signals.groups.subscribe();
    let mut ticks = tokio::time::interval(INTERVAL);
    let active = &broker.replica.metrics.active_groups;
    loop {
        tokio::select! {
            change = changes.recv() => match change {
                // It is or was in the state, so the state decides.
                Ok(group) => drop(active.lock().remove(&group)),
                Err(RecvError::Lagged(_)) => active.lock().clear(),
                Err(RecvError::Closed) => return,
            },
            _ = ticks.tick() => {
                let broker = Arc::clone(&broker);
                run_blocking(move || {
                    broker.remove_deleted_series();
                    broker.prune_leader_tables();
                    broker.rollouts.prune_members();
                    broker.replica.incidents.prune();
                    broker.delivery.paces.expire(Instant::now());
                })
                .await;
            }
        }
    }
}

impl Broker {
    fn prune_leader_tables(&self) {
        if self.replica.is_leader() {
            let names = self.clients.names_in_use();
            self.clients.retain(&names);
            self.offsets.pulled.retain(&names);
            self.delivery.reservations.retain(&names);
            self.delivery.sweeps.retain(&names);
            self.handover.retain_inquiries(&names);
        }
    }

    pub fn remove_deleted_series(&self) {
        self.replica.metrics.remove_unknown(
            Instant::now(),
            |topic| self.view.read(|state| state.topic(topic).is_some()),
            |group| self.view.read(|state| state.group(group).is_some()),
        );
        let is_user = |name: &str| self.view.read(|state| state.users().contains_key(name));
        self.replica.metrics.users.retain(is_user);
    }
}

impl Metrics {
    /// Lists the names first, so that no lock of the metrics is held while the state is read.
    fn remove_unknown(
        &self,
        now: Instant,
        has_topic: impl Fn(&Topic) -> bool,
        has_group: impl Fn(&ConsumerGroup) -> bool,
    ) {
        let mut topics = HashSet::new();
        let mut groups = HashSet::new();
        self.retain(&mut |topic, group| {
            topics.insert(topic.clone());
            groups.extend(group.cloned());
            true
        });
        self.active_groups.lock().retain(|_, last| now < *last + IDLE_TIMEOUT);
        topics.retain(|topic| !has_topic(topic));
        groups.retain(|group| !has_group(group) && !self.active_groups.lock().contains_key(group));
        if !topics.is_empty() || !groups.is_empty() {
            self.retain(&mut |topic, group| {
                !topics.contains(topic) && group.is_none_or(|group| !groups.contains(group))
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::{Timestamp, v2::MessageType};

    use super::*;
    use crate::machine::Verdict;
    use crate::monitoring::{EvictionCause, Sample, Tally};

    fn with_every_series() -> Metrics {
        let metrics = Metrics::default();
        let topic = "t".parse().unwrap();
        let group = "g".parse().unwrap();
        metrics.sent((&topic, MessageType::Normal), 1, [1].into_iter());
        metrics.delivered((&group, &topic), Tally::of(1), false);
        metrics.delayed(&topic, INTERVAL);
        for verdict in [Verdict::Commit, Verdict::Rollback] {
            metrics.transaction_ended(&topic, verdict, (Timestamp(0), Timestamp(1)));
        }
        metrics.evictions.evicted(&topic, EvictionCause::Size, 1);
        metrics.evictions.evicted_unread(group, &topic, EvictionCause::Size, 1);
        metrics
    }

    fn series(metrics: &Metrics, label: &str) -> usize {
        metrics.text(&Sample::default(), None).matches(label).count()
    }

    #[test]
    fn a_deleted_topic_leaves_no_series_and_no_rates() {
        let metrics = with_every_series();
        metrics.remove_unknown(Instant::now(), |_| true, |_| true);
        assert_eq!(series(&metrics, "topic="), 54);
        metrics.remove_unknown(Instant::now(), |_| false, |_| true);
        assert_eq!(series(&metrics, "topic="), 0);
        assert_eq!((metrics.rates().topics(), metrics.rates().groups()), (vec![], vec![]));
        assert_eq!(metrics.rates().put().messages, 1);
    }

    #[test]
    fn a_group_outside_the_state_keeps_its_series_until_it_is_idle() {
        let metrics = with_every_series();
        for (idle, expected) in [(Duration::ZERO, 3), (IDLE_TIMEOUT, 0)] {
            metrics.remove_unknown(Instant::now() + idle, |_| true, |_| false);
            assert_eq!(series(&metrics, "consumer_group="), expected);
        }
    }
}
