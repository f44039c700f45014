//! Collects the broker group's statistics for its metrics.

use std::collections::BTreeMap;

use proto::{
    ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic,
    clock::millis,
    v2::{ClientType, MessageType},
};

use super::{
    classic_clients::ClassicCounts,
    gauges::{BrokerGroupStats, ClientLibrary, Lag, TypeStats},
};
use crate::{Error, dead_letters::commands::dead_letter_topic, engine::Broker};

/// Maximum pairs of consumer group and topic per scrape; many more would overload Prometheus.
const MAX_SERIES: usize = 10_000;
/// Maximum transactions counted by topic.
const MAX_HALF_MESSAGES: usize = 10_000;

impl Broker {
    /// The group's statistics from this node's applied state; `None` unless it is the leader.
    ///
    /// # Errors
    /// The store failed.
    pub fn group_stats(&self) -> Result<Option<BrokerGroupStats>, Error> {
        if self.leading().is_err() {
            return Ok(None);
        }
        let (now, topics) = (self.view.now(), self.view.topics());
        let groups = self.view.consumer_groups();
        let mut group_stats = BrokerGroupStats {
            topics: topics.len() as u64,
            consumer_groups: groups.len() as u64,
            timer_late_ms: self.view.next_timer().map_or(0, |due| age(due, now)),
            ..BrokerGroupStats::default()
        };
        for (group, _) in groups {
            let letters = dead_letter_topic(&group);
            let ends = self.view.queue_ends(&letters).into_iter();
            let dead_letter_count = ends.map(|(_, _, end)| end.0).sum::<u64>();
            // The series starts at 0, so that the first dead letters are an increase.
            if dead_letter_count > 0 || group_stats.dead_letters.len() < MAX_SERIES {
                group_stats.dead_letters.insert((group.clone(), letters), dead_letter_count);
            }
            if group_stats.lags.len() < MAX_SERIES {
                self.add_lags(&group, now, &mut group_stats.lags)?;
            }
        }
        for half in self.view.transactions(None, false, 0, MAX_HALF_MESSAGES) {
            *group_stats.half_messages.entry(half.topic).or_default() += 1;
        }
        for (topic, _) in topics {
            let waiting = self.view.timers_pending_of(&topic);
            if waiting > 0 {
                group_stats.timing_messages.insert(topic, waiting);
            }
        }
        self.add_clients(&mut group_stats);
        Ok(Some(group_stats))
    }

    /// The lag by priority of the consumer groups in `group_stats`, and the numbers of lite topics
    /// and classic clients.
    pub(crate) fn type_stats(&self, group_stats: &BrokerGroupStats) -> TypeStats {
        let mut stats = TypeStats { classic: self.classic_counts(), ..TypeStats::default() };
        for (group, topic) in group_stats.lags.keys() {
            let accepts = self.view.topic(topic).map(|config| config.accepts).unwrap_or_default();
            if accepts.contains(&MessageType::Priority) && stats.priority_lags.len() < MAX_SERIES {
                let queues = self.view.progress(group, Some(topic)).into_iter().take(MAX_SERIES);
                let lags = queues.map(|(topic, at)| ((group.clone(), topic, at.queue.0), at.lag()));
                stats.priority_lags.extend(lags);
            }
        }
        self.view.read(|state| {
            let parents =
                state.topics().filter(|it| it.config().accepts.contains(&MessageType::Lite));
            let counts =
                parents.map(|it| (it.name().clone(), state.lite_topic_count(it.name()) as u64));
            stats.lite_topics.extend(counts.take(MAX_SERIES));
        });
        stats
    }

    pub(crate) fn classic_counts(&self) -> ClassicCounts {
        ClassicCounts::of(self.classic.find(|_| true).iter().map(|(_, client)| &**client))
    }

    fn add_lags(
        &self,
        group: &ConsumerGroup,
        now: Timestamp,
        lags: &mut BTreeMap<(ConsumerGroup, Topic), Lag>,
    ) -> Result<(), Error> {
        for (topic, backlog) in self.view.backlog(group, None)? {
            let at = backlog.progress;
            let oldest = |from: QueueOffset| self.age_of(&topic, at.queue, from..at.max, now);
            let (latency_ms, queueing_ms) = (oldest(at.committed)?, oldest(at.next)?);
            let lag = lags.entry((group.clone(), topic)).or_default();
            lag.ready += backlog.ready;
            lag.queues_at_limit += u64::from(backlog.at_limit);
            lag.in_flight += backlog.in_flight;
            lag.latency_ms = lag.latency_ms.max(latency_ms);
            lag.queueing_ms = lag.queueing_ms.max(queueing_ms);
        }
        Ok(())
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
        let visible = self.view.visible_at(topic, queue, stretch.start)?;
        Ok(visible.map_or(0, |visible| age(visible, now)))
    }

    fn add_clients(&self, group_stats: &mut BrokerGroupStats) {
        for (_, client) in self.clients().iter() {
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
