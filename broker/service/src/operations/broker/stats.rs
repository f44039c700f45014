//! Collects the broker group's statistics for its metrics.

use std::{cmp::Reverse, collections::BTreeMap};

use proto::clock::millis;
use proto::v2::{ClientType, MessageType};
use proto::{ConsumerGroup, Queue, QueueId, QueueOffset, Timestamp, Topic};

use super::Broker;
use crate::machine::dead_letter_topic;
use crate::monitoring::classic_clients::ClassicCounts;
use crate::monitoring::detail::Detail;
use crate::monitoring::gauges::{BrokerGroupStats, Lag, TypeStats};
use crate::monitoring::label::ClientLibrary;
use crate::replica::Error;

/// Maximum pairs of consumer group and topic per scrape; many more would overload Prometheus.
const MAX_SERIES: usize = 10_000;
/// Maximum transactions counted by topic.
const MAX_HALF_MESSAGES: usize = 10_000;

impl Broker {
    /// The group's statistics from this node's applied state; `None` unless it is the leader.
    pub fn leader_stats(&self) -> Result<Option<(BrokerGroupStats, TypeStats)>, Error> {
        if self.replica.leading().is_err() {
            return Ok(None);
        }
        let now = self.view.now();
        let groups = self.view.group_names();
        let mut stats = BrokerGroupStats {
            topics: self.view.topic_count() as u64,
            consumer_groups: groups.len() as u64,
            timer_late_ms: self.view.next_timer().map_or(0, |due| age(due, now)),
            ..BrokerGroupStats::default()
        };
        let mut more = TypeStats { classic: self.classic_counts(), ..TypeStats::default() };
        self.add_clients(&mut stats);
        if self.replica.metrics.detail() == Detail::Node {
            stats.consumers.clear();
            more.classic.consumers.clear();
        } else {
            self.add_lags(&groups, &mut stats, &mut more)?;
            self.add_rollouts(&mut more);
            self.add_handovers(&mut more);
            self.add_retention(&mut more);
            self.add_dead_letters(&groups, &mut stats, &mut more);
            self.add_topics(&mut stats, &mut more);
        }
        Ok(Some((stats, more)))
    }

    pub(super) fn classic_counts(&self) -> ClassicCounts {
        ClassicCounts::of(self.clients.classic.find(|_| true).iter().map(|(_, client)| &**client))
    }

    fn add_lags(
        &self,
        groups: &[ConsumerGroup],
        stats: &mut BrokerGroupStats,
        more: &mut TypeStats,
    ) -> Result<(), Error> {
        let is_priority = |topic: &Topic| {
            self.view.read(|state| {
                state
                    .topic(topic)
                    .is_some_and(|topic| topic.config().accepts.contains(&MessageType::Priority))
            })
        };
        // Each pair's lag, and its queues with unconsumed messages.
        let mut pairs = BTreeMap::<_, (Lag, Vec<_>)>::new();
        for group in groups {
            let pull_offsets = self.offsets.pull_offsets(group);
            for (topic, mut backlog) in self.view.backlog_counts(group)? {
                // What a classic consumer has pulled and not committed is in flight too.
                let at = &mut backlog.progress;
                let pulled_to = pull_offsets.get(&Queue { topic: topic.clone(), id: at.queue });
                let next = pulled_to.map_or(at.next, |to| at.next.max(at.max.min(*to)));
                let pulled = (next.0 - at.next.0).min(backlog.ready);
                at.next = next;
                let (lag, queues) = pairs.entry((group.clone(), topic)).or_default();
                lag.ready += backlog.ready - pulled;
                lag.queues_at_limit += u64::from(backlog.at_limit);
                lag.in_flight += backlog.in_flight + pulled;
                queues
                    .extend(Some(backlog.progress).filter(|at| at.committed.min(at.next) < at.max));
            }
        }
        for (group, topic) in pairs.keys().filter(|(_, topic)| is_priority(topic)) {
            let queues = self.view.progress(group, Some(topic)).into_iter();
            let lags = queues.map(|(topic, at)| ((group.clone(), topic, at.queue.0), at.lag()));
            more.priority_lags.extend(lags);
        }
        more.omitted.insert("priority_lag", keep_largest(&mut more.priority_lags, |lag| *lag));
        more.omitted.insert("lag", keep_largest(&mut pairs, |(lag, _)| lag.ready + lag.in_flight));
        // Ages are read from the store, so only for the pairs that are reported.
        let now = self.view.now();
        for ((group, topic), (mut lag, queues)) in pairs {
            for at in queues {
                let oldest = |from: QueueOffset| self.age_of(&topic, at.queue, from..at.max, now);
                lag.latency_ms = lag.latency_ms.max(oldest(at.committed)?);
                lag.queueing_ms = lag.queueing_ms.max(oldest(at.next)?);
            }
            stats.lags.insert((group, topic), lag);
        }
        Ok(())
    }

    fn add_rollouts(&self, more: &mut TypeStats) {
        for key in self.rollouts.subscriptions() {
            let status = self.rollouts.status(&key);
            let names = (key.group, key.topic);
            if let Some(blocked_ms) = status.blocked_ms {
                more.blocked_rollouts.insert(names.clone(), blocked_ms / 1000);
            }
            more.rollouts.insert(names, status.waiting);
        }

        let omitted = keep_largest(&mut more.blocked_rollouts, |seconds| *seconds);
        more.omitted.insert("blocked_rollout", omitted);
        more.omitted.insert("rollout", keep_largest(&mut more.rollouts, |waiting| *waiting));
    }

    fn add_handovers(&self, more: &mut TypeStats) {
        for (key, hold) in self.handover.holds() {
            more.blocked_handovers.insert((key.group, key.topic), hold.stalled_for.as_secs());
        }

        let omitted = keep_largest(&mut more.blocked_handovers, |seconds| *seconds);
        more.omitted.insert("blocked_handover", omitted);
    }

    fn add_retention(&self, more: &mut TypeStats) {
        for hold in self.retention.holds() {
            let names = (hold.group, hold.topic);
            if let Some(time) = hold.last_active {
                more.holders_last_active.insert(names.clone(), time.0 / 1000);
            }
            more.held_bytes.insert(names, hold.bytes);
        }
        more.omitted.insert("held", keep_largest(&mut more.held_bytes, |bytes| *bytes));
        more.holders_last_active.retain(|names, _| more.held_bytes.contains_key(names));

        more.refused_topics
            .extend(self.replica.refusals.topics().into_iter().map(|topic| (topic, 1)));
        more.omitted.insert("refused_topics", keep_largest(&mut more.refused_topics, |_| 1));
    }

    fn add_dead_letters(
        &self,
        groups: &[ConsumerGroup],
        stats: &mut BrokerGroupStats,
        more: &mut TypeStats,
    ) {
        for group in groups {
            let letters = dead_letter_topic(group);
            let count = self.view.queue_ends(&letters).iter().map(|(_, _, end)| end.0).sum::<u64>();
            // The series starts at 0, so that the first dead letters are an increase.
            if count > 0 || stats.dead_letters.len() < MAX_SERIES {
                stats.dead_letters.insert((group.clone(), letters), count);
            }
        }
        more.omitted.insert("dead_letters", groups.len() - stats.dead_letters.len());
    }

    fn add_topics(&self, stats: &mut BrokerGroupStats, more: &mut TypeStats) {
        for half in self.view.transactions(None, false, 0, MAX_HALF_MESSAGES) {
            *stats.half_messages.entry(half.topic).or_default() += 1;
        }
        let unresolved = self.view.unresolved();
        let uncounted = (unresolved.pending + unresolved.parked).saturating_sub(MAX_HALF_MESSAGES);
        more.omitted.insert("half_messages", uncounted);
        for (topic, config) in self.view.topics() {
            if config.accepts.contains(&MessageType::Lite) {
                let count = self.view.read(|state| state.lite_topic_count(&topic));
                more.lite_topics.insert(topic.clone(), count as u64);
            }
            let stored = self.view.read(|state| state.stored_bytes(&topic));
            if stored > 0 {
                more.stored_bytes.insert(topic.clone(), stored);
            }
            let waiting = self.view.timers_pending_of(&topic);
            if waiting > 0 {
                stats.timing_messages.insert(topic, waiting);
            }
        }
        more.omitted.insert("lite_topics", keep_largest(&mut more.lite_topics, |count| *count));
        more.omitted.insert("stored_bytes", keep_largest(&mut more.stored_bytes, |bytes| *bytes));
    }

    /// Ms since the first message of a range entered its queue; 0 for an empty range.
    pub(crate) fn age_of(
        &self,
        topic: &Topic,
        queue: QueueId,
        stretch: std::ops::Range<QueueOffset>,
        now: Timestamp,
    ) -> Result<u64, Error> {
        if stretch.is_empty() {
            return Ok(0);
        }
        let visible = self.view.entry_time(topic, queue, stretch.start)?;
        Ok(visible.map_or(0, |visible| age(visible, now)))
    }

    fn add_clients(&self, group_stats: &mut BrokerGroupStats) {
        for (_, client) in self.clients.registry().iter() {
            let library = ClientLibrary {
                language: client.language.clone(),
                version: client.version.clone(),
            };
            let count = match (&client.group, consume_mode(client.kind)) {
                (Some(group), Some(mode)) => {
                    group_stats.consumers.entry((group.clone(), mode, library)).or_default()
                }
                _ => group_stats.producers.entry(library).or_default(),
            };
            *count += 1;
        }
    }
}

/// Keeps the [`MAX_SERIES`] largest rows, and returns the number of the others. Ties are decided by
/// key, so that the same series stay from scrape to scrape.
fn keep_largest<K: Ord, V>(rows: &mut BTreeMap<K, V>, size: impl Fn(&V) -> u64) -> usize {
    let omitted = rows.len().saturating_sub(MAX_SERIES);
    if omitted > 0 {
        let mut all = Vec::from_iter(std::mem::take(rows));
        all.sort_by_key(|(_, row)| Reverse(size(row)));
        rows.extend(all.into_iter().take(MAX_SERIES));
    }
    omitted
}

fn age(since: Timestamp, now: Timestamp) -> u64 {
    millis(now.since(since))
}

/// RocketMQ's consume mode for a client type; `None` for a producer.
fn consume_mode(kind: ClientType) -> Option<&'static str> {
    match kind {
        ClientType::PushConsumer | ClientType::LitePushConsumer => Some("push"),
        ClientType::SimpleConsumer | ClientType::LiteSimpleConsumer => Some("pop"),
        ClientType::PullConsumer => Some("pull"),
        ClientType::Producer | ClientType::Unspecified => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_keeps_the_largest_rows_and_counts_the_others() {
        let last = MAX_SERIES + 2;
        let mut rows: BTreeMap<_, _> = (0..=last).map(|n| (n, u64::from(n == last))).collect();
        assert_eq!(keep_largest(&mut rows, |lag| *lag), 3);
        assert!(rows.keys().copied().eq((0..MAX_SERIES - 1).chain([last])));
        assert_eq!(keep_largest(&mut rows, |lag| *lag), 0);
    }
}
