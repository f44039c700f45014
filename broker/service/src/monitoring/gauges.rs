//! Gauges that are computed at scrape time, under RocketMQ 5's metric names.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;
use std::iter::{once, repeat};
use std::sync::atomic::AtomicI64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use proto::{ConsumerGroup, Topic};

use super::classic_clients::ClassicCounts;
use super::label::{
    ClientLibrary, GRPC, NOT_SYSTEM, Name, NodeLabels, OfTopic, REMOTING, is_retry,
};

/// A consumer group's lag in a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    /// Messages ready for delivery.
    pub ready: u64,
    /// Messages delivered and neither acknowledged nor due again.
    pub in_flight: u64,
    /// Age in ms of the oldest message that is not consumed.
    pub latency_ms: u64,
    /// Age in ms of the oldest message that was never delivered.
    pub queueing_ms: u64,
    /// Queues in which an in-flight limit stops new deliveries.
    pub queues_at_limit: u64,
}

/// Statistics of the broker group. Only the leader reports them, so that nothing is counted twice.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrokerGroupStats {
    /// Topics.
    pub topics: u64,
    /// Consumer groups.
    pub consumer_groups: u64,
    /// Lag by consumer group and topic.
    pub lags: BTreeMap<(ConsumerGroup, Topic), Lag>,
    /// Total dead letters, by dead-letter topic.
    pub dead_letters: BTreeMap<(ConsumerGroup, Topic), u64>,
    /// Half messages that are neither committed nor rolled back.
    pub half_messages: BTreeMap<Topic, u64>,
    /// Number of pending delayed messages.
    pub timing_messages: BTreeMap<Topic, u64>,
    /// Ms by which the next delayed message is late.
    pub timer_late_ms: u64,
    /// Producers.
    pub producers: BTreeMap<ClientLibrary, u64>,
    /// Consumers by group, consume mode and client library.
    pub consumers: BTreeMap<(ConsumerGroup, &'static str, ClientLibrary), u64>,
}

/// The metrics of PRIORITY and LITE topics, of classic clients, of retention, and of cuts.
#[derive(Debug, Default)]
pub struct TypeStats {
    /// Messages that are not consumed, by priority.
    pub(crate) priority_lags: BTreeMap<(ConsumerGroup, Topic, u32), u64>,
    /// Messages that wait for the end of a rollout.
    pub(crate) rollouts: BTreeMap<(ConsumerGroup, Topic), u64>,
    /// The seconds for which an ordered consumer group has been waiting at one message of a rollout.
    pub(crate) blocked_rollouts: BTreeMap<(ConsumerGroup, Topic), u64>,
    /// The seconds for which the messages that a hand-over waits for have not become fewer.
    pub(crate) blocked_handovers: BTreeMap<(ConsumerGroup, Topic), u64>,
    /// The bytes that a consumer group has not consumed of a topic that it keeps past its time.
    pub(crate) held_bytes: BTreeMap<(ConsumerGroup, Topic), u64>,
    /// The last activity of those consumer groups, in Unix time, where it is known.
    pub(crate) holders_last_active: BTreeMap<(ConsumerGroup, Topic), u64>,
    pub(crate) stored_bytes: BTreeMap<Topic, u64>,
    /// 1 for each topic whose sends are refused for lack of space.
    pub(crate) refused_topics: BTreeMap<Topic, u64>,
    /// By parent topic.
    pub(crate) lite_topics: BTreeMap<Topic, u64>,
    pub(crate) classic: ClassicCounts,
    /// The entries that a limit left out, by kind.
    pub(crate) omitted: BTreeMap<&'static str, usize>,
}

impl TypeStats {
    /// The gauges that RocketMQ does not have.
    pub(super) fn own_gauges(&self, base: &NodeLabels) -> Registry {
        let mut registry = base.prefixed("raftmq");
        let rows = self.omitted.iter().map(|(kind, count)| ([("kind", *kind)], *count as u64));
        gauge(&mut registry, "metrics_omitted", "Entries that a limit left out of a scrape", rows);

        let row = |((group, topic), value): (&(ConsumerGroup, Topic), &u64)| {
            let labels =
                OfSubscription { consumer_group: Name(group.clone()), topic: Name(topic.clone()) };
            (labels, *value)
        };
        let help = "Messages that wait until the members of a consumer group have the same filter";
        gauge(&mut registry, "rollout_waiting_messages", help, self.rollouts.iter().map(row));

        let help = "Time for which an ordered consumer group has been waiting for another filter";
        let rows = self.blocked_rollouts.iter().map(row);
        gauge(&mut registry, "rollout_blocked_seconds", help, rows);

        let help = "Time for which a hand-over has been holding messages without any progress";
        let rows = self.blocked_handovers.iter().map(row);
        gauge(&mut registry, "handover_blocked_seconds", help, rows);

        let help = "Unconsumed bytes of a consumer group that keeps messages past their retention";
        gauge(&mut registry, "held_bytes", help, self.held_bytes.iter().map(row));

        let help = "Last activity of a consumer group that keeps messages past their retention";
        let rows = self.holders_last_active.iter().map(row);
        gauge(&mut registry, "held_last_active_timestamp_seconds", help, rows);

        let help = "Bytes of one copy of a topic's messages, offloaded ones included";
        gauge(&mut registry, "topic_stored_bytes", help, by_topic(&self.stored_bytes));

        let help = "1 while a topic's sends are refused for lack of space";
        gauge(&mut registry, "topic_sends_refused", help, by_topic(&self.refused_topics));
        registry
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfSubscription {
    consumer_group: Name<ConsumerGroup>,
    topic: Name<Topic>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfPriority {
    consumer_group: Name<ConsumerGroup>,
    topic: Name<Topic>,
    priority: u32,
}

/// This node's log storage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Storage {
    /// Bytes of the log.
    pub(crate) bytes: u64,
    /// Age in ms of the oldest retained segment.
    pub(super) reserve_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Consuming {
    consumer_group: Name<ConsumerGroup>,
    topic: Name<Topic>,
    is_retry: &'static str,
    is_system: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DeadLetterLabels {
    consumer_group: Name<ConsumerGroup>,
    topic: Name<Topic>,
    is_system: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Producer {
    language: String,
    version: String,
    protocol_type: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Consumer {
    consumer_group: Name<ConsumerGroup>,
    language: String,
    version: String,
    consume_mode: &'static str,
    protocol_type: &'static str,
    is_system: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Medium {
    storage_type: &'static str,
    storage_medium: &'static str,
}

/// Registers a gauge with one series per row.
fn gauge<L>(registry: &mut Registry, name: &str, help: &str, rows: impl Iterator<Item = (L, u64)>)
where
    L: EncodeLabelSet + Clone + Hash + Eq + Send + Sync + Debug + 'static,
{
    let family = Family::<L, Gauge<i64, AtomicI64>>::default();
    for (labels, value) in rows {
        family.get_or_create(&labels).set(i64::try_from(value).unwrap_or(i64::MAX));
    }
    registry.register(name, help, family);
}

/// A name as RocketMQ pushes it over OTLP, and as its Prometheus exporter writes it.
fn in_milliseconds(name: &str) -> [String; 2] {
    [name.to_owned(), format!("{name}_milliseconds")]
}

/// Registers a gauge without labels.
fn plain(registry: &mut Registry, name: &str, help: &str, value: u64) {
    gauge(registry, name, help, once(([("", ""); 0], value)));
}

fn by_topic(counts: &BTreeMap<Topic, u64>) -> impl Iterator<Item = (OfTopic, u64)> {
    counts.iter().map(|(topic, count)| (OfTopic { topic: Name(topic.clone()) }, *count))
}

fn by_protocol<T: IntoIterator>(
    grpc: T,
    classic: T,
) -> impl Iterator<Item = (&'static str, T::Item)> {
    repeat(GRPC).zip(grpc).chain(repeat(REMOTING).zip(classic))
}

impl BrokerGroupStats {
    pub fn registry(&self, base: &NodeLabels, by_type: &TypeStats) -> Registry {
        let mut registry = base.registry();
        self.consuming(&mut registry);
        let lags = by_type.priority_lags.iter().map(|((group, topic, priority), lag)| {
            let consumer_group = Name(group.clone());
            let topic = Name(topic.clone());
            (OfPriority { consumer_group, topic, priority: *priority }, *lag)
        });
        let help = "Messages of a priority that are not consumed";
        gauge(&mut registry, "consumer_priority_lag_messages", help, lags);
        let help = "Lite topics of a parent topic";
        gauge(&mut registry, "lite_topic_number", help, by_topic(&by_type.lite_topics));
        self.connected(&mut registry, &by_type.classic);
        plain(&mut registry, "topic_number", "Topics", self.topics);
        plain(&mut registry, "consumer_group_number", "Consumer groups", self.consumer_groups);
        let help = "Unresolved transactions";
        gauge(&mut registry, "half_messages", help, by_topic(&self.half_messages));
        let help = "Pending delayed messages";
        gauge(&mut registry, "timing_messages", help, by_topic(&self.timing_messages));
        let help = "Ms by which the next delayed message is late";
        for name in in_milliseconds("timer_dequeue_latency") {
            plain(&mut registry, &name, help, self.timer_late_ms);
        }
        registry
    }

    fn consuming(&self, registry: &mut Registry) {
        let rows = |value: fn(&Lag) -> u64| {
            self.lags.iter().map(move |((group, topic), lag)| {
                let labels = Consuming {
                    consumer_group: Name(group.clone()),
                    topic: Name(topic.clone()),
                    is_retry: is_retry(topic, false),
                    is_system: NOT_SYSTEM,
                };
                (labels, value(lag))
            })
        };
        let help = "Unconsumed messages";
        gauge(registry, "consumer_lag_messages", help, rows(|lag| lag.ready + lag.in_flight));
        let help = "Age in ms of the oldest unconsumed message";
        for name in in_milliseconds("consumer_lag_latency") {
            gauge(registry, &name, help, rows(|lag| lag.latency_ms));
        }
        let help = "Queues in which an in-flight limit stops new deliveries";
        gauge(registry, "consumer_queues_at_limit", help, rows(|lag| lag.queues_at_limit));
        let help = "Messages delivered and not acknowledged";
        gauge(registry, "consumer_inflight_messages", help, rows(|lag| lag.in_flight));
        let help = "Messages ready for delivery";
        gauge(registry, "consumer_ready_messages", help, rows(|lag| lag.ready));
        let help = "Age in ms of the oldest undelivered message";
        for name in in_milliseconds("consumer_queueing_latency") {
            gauge(registry, &name, help, rows(|lag| lag.queueing_ms));
        }
        let counters = Family::<DeadLetterLabels, Counter>::default();
        for ((group, topic), messages) in &self.dead_letters {
            let labels = DeadLetterLabels {
                consumer_group: Name(group.clone()),
                topic: Name(topic.clone()),
                is_system: NOT_SYSTEM,
            };
            counters.get_or_create(&labels).inc_by(*messages);
        }
        registry.register(
            "send_to_dlq_messages",
            "Messages sent to the dead-letter queue",
            counters,
        );
    }

    fn connected(&self, registry: &mut Registry, classic: &ClassicCounts) {
        let producers = by_protocol(&self.producers, &classic.producers);
        let producers = producers.map(|(protocol_type, (library, count))| {
            let ClientLibrary { language, version } = library.clone();
            (Producer { language, version, protocol_type }, *count)
        });
        gauge(registry, "producer_connections", "Connected producers", producers);
        let consumers = by_protocol(&self.consumers, &classic.consumers);
        let consumers = consumers.map(|(protocol_type, ((group, mode, library), count))| {
            let ClientLibrary { language, version } = library.clone();
            let labels = Consumer {
                consumer_group: Name(group.clone()),
                language,
                version,
                consume_mode: mode,
                protocol_type,
                is_system: NOT_SYSTEM,
            };
            (labels, *count)
        });
        gauge(registry, "consumer_connections", "Connected consumers", consumers);
    }
}

impl Storage {
    pub(crate) fn registry(self, base: &NodeLabels) -> Registry {
        let mut registry = base.registry();
        let medium = Medium { storage_type: "local", storage_medium: "disk" };
        let one = |value| once((medium.clone(), value));
        for name in ["storage_size", "storage_size_bytes"] {
            gauge(&mut registry, name, "Bytes of the log on this node", one(self.bytes));
        }
        let help = "Age in ms of the oldest retained segment";
        for name in in_milliseconds("storage_message_reserve_time") {
            gauge(&mut registry, &name, help, one(self.reserve_ms));
        }
        registry
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text;

    use super::*;

    fn page(group_stats: &BrokerGroupStats) -> String {
        let base = NodeLabels { cluster: "c".into(), node_id: "broker-a".into() };
        let mut page = String::new();
        text::encode_registry(&mut page, &group_stats.registry(&base, &TypeStats::default()))
            .unwrap();
        page
    }

    #[test]
    fn a_lag_is_what_is_ready_and_what_is_in_flight() {
        let place = ("g".parse().unwrap(), "t".parse().unwrap());
        let lag =
            Lag { queues_at_limit: 0, ready: 3, in_flight: 2, latency_ms: 900, queueing_ms: 400 };
        let page =
            page(&BrokerGroupStats { lags: [(place, lag)].into(), ..BrokerGroupStats::default() });
        let labels = "cluster=\"c\",node_type=\"broker\",node_id=\"broker-a\",\
                      consumer_group=\"g\",topic=\"t\",is_retry=\"false\",is_system=\"false\"";
        for (name, value) in [
            ("consumer_lag_messages", 5),
            ("consumer_ready_messages", 3),
            ("consumer_inflight_messages", 2),
            ("consumer_lag_latency", 900),
            ("consumer_queueing_latency", 400),
        ] {
            let line = format!("rocketmq_{name}{{{labels}}} {value}");
            assert!(page.contains(&line), "{line} is missing in\n{page}");
        }
    }

    #[test]
    fn the_lag_of_a_retry_topic_is_labelled_as_retries() {
        let place = ("g".parse().unwrap(), "%RETRY%g".parse().unwrap());
        let page = page(&BrokerGroupStats {
            lags: [(place, Lag::default())].into(),
            ..BrokerGroupStats::default()
        });
        assert!(page.contains("topic=\"%RETRY%g\",is_retry=\"true\""), "{page}");
    }

    #[test]
    fn dead_letters_are_a_counter() {
        let place = ("g".parse().unwrap(), "%DLQ%g".parse().unwrap());
        let page = page(&BrokerGroupStats {
            dead_letters: [(place, 7)].into(),
            ..BrokerGroupStats::default()
        });
        assert!(page.contains("rocketmq_send_to_dlq_messages_total{"), "{page}");
        assert!(page.contains("topic=\"%DLQ%g\",is_system=\"false\"} 7"), "{page}");
    }
}
