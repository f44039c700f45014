//! Counters and histograms under RocketMQ 5's metric names and labels.

use std::{fmt, sync::Arc, time::Duration};

use gateway_core::remoting::RequestLatencies;
use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeLabelSet, text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use proto::{ConsumerGroup, Timestamp, Topic, v2::MessageType};

use super::detail::Detail;
use super::gauges::{BrokerGroupStats, Storage, TypeStats};
use super::label::{GRPC, NOT_SYSTEM, Name, NodeLabels, OfTopic, Rpc, count, is_retry};
use super::named_family::{Keep, Named, NamedFamily};
use super::rates::Tally;
use crate::machine::Verdict;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Incoming {
    topic: Name<Topic>,
    message_type: &'static str,
    is_system: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Outgoing {
    topic: Name<Topic>,
    consumer_group: Name<ConsumerGroup>,
    is_retry: &'static str,
    is_system: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Call {
    protocol_type: &'static str,
    request_code: &'static str,
    response_code: i32,
    is_long_polling: &'static str,
}

impl Named for Incoming {
    fn names(&self) -> (&Topic, Option<&ConsumerGroup>) {
        (&self.topic.0, None)
    }
}

impl Named for Outgoing {
    fn names(&self) -> (&Topic, Option<&ConsumerGroup>) {
        (&self.topic.0, Some(&self.consumer_group.0))
    }
}

type Histograms<L> = NamedFamily<L, Histogram>;

/// Metrics that are updated as events occur on this node.
pub(crate) struct Events {
    base: NodeLabels,
    pub(crate) detail: Detail,
    registry: Mutex<Registry>,
    messages_in: NamedFamily<Incoming, Counter>,
    bytes_in: NamedFamily<Incoming, Counter>,
    sizes: Histograms<Incoming>,
    messages_out: NamedFamily<Outgoing, Counter>,
    bytes_out: NamedFamily<Outgoing, Counter>,
    commits: NamedFamily<OfTopic, Counter>,
    rollbacks: NamedFamily<OfTopic, Counter>,
    finish_latency: Histograms<OfTopic>,
    delays: Histograms<OfTopic>,
    timers_in: NamedFamily<OfTopic, Counter>,
    latency: Family<Call, Histogram>,
    /// The same under RocketMQ's labels, which the gateway adds the classic requests to.
    pub(crate) request_latencies: Arc<RequestLatencies>,
}

const KIB: f64 = 1024.0;
const MIB: f64 = 1024.0 * KIB;
const HOUR: f64 = 3600.0;

fn sizes() -> Histogram {
    Histogram::new([KIB, 4.0 * KIB, 512.0 * KIB, MIB, 2.0 * MIB, 4.0 * MIB])
}

/// Seconds.
fn finish_latency() -> Histogram {
    Histogram::new([5.0, 60.0, 600.0, HOUR, 12.0 * HOUR, 24.0 * HOUR])
}

/// Seconds.
fn delays() -> Histogram {
    Histogram::new([60.0, 600.0, HOUR, 12.0 * HOUR, 24.0 * HOUR, 72.0 * HOUR])
}

/// Milliseconds.
fn latency() -> Histogram {
    Histogram::new([1.0, 3.0, 5.0, 7.0, 10.0, 100.0, 1000.0, 2000.0, 3000.0])
}

fn message_type(kind: MessageType) -> &'static str {
    match kind {
        MessageType::Fifo => "fifo",
        MessageType::Delay => "delay",
        MessageType::Transaction => "transaction",
        MessageType::Lite => "lite",
        MessageType::Priority => "priority",
        MessageType::Normal | MessageType::Unspecified => "normal",
    }
}

impl Events {
    pub(crate) fn new(base: NodeLabels, detail: Detail) -> Self {
        let mut registry = base.registry();
        let messages_in = NamedFamily::default();
        let bytes_in = NamedFamily::default();
        registry.register("messages_in", "Messages stored", messages_in.clone());
        registry.register(
            "throughput_in",
            "Bytes of messages stored, as received",
            bytes_in.clone(),
        );
        let messages_out = NamedFamily::default();
        let bytes_out = NamedFamily::default();
        registry.register("messages_out", "Messages delivered", messages_out.clone());
        registry.register("throughput_out", "Body bytes of messages delivered", bytes_out.clone());
        let commits = NamedFamily::default();
        let rollbacks = NamedFamily::default();
        registry.register("commit_messages", "Transactions committed", commits.clone());
        registry.register("rollback_messages", "Transactions rolled back", rollbacks.clone());
        let timers_in = NamedFamily::default();
        registry.register("timer_enqueue", "Delayed messages stored", timers_in.clone());
        let sizes = Histograms::new(sizes);
        registry.register("message_size", "Bytes of bodies", sizes.clone());
        let finish_latency = Histograms::new(finish_latency);
        let help = "Seconds from a half message until its transaction was committed";
        registry.register("finish_message_latency", help, finish_latency.clone());
        // RocketMQ's Prometheus exporter appends a unit to some names. This one counts seconds too.
        registry.register("finish_message_latency_milliseconds", help, finish_latency.clone());
        let delays = Histograms::new(delays);
        let help = "Requested delay in seconds";
        registry.register("delay_message_latency", help, delays.clone());
        registry.register("delay_message_latency_seconds", help, delays.clone());
        let request_latencies = RequestLatencies::register(&mut registry);
        let latency = Family::new_with_constructor(latency as fn() -> Histogram);
        registry.register("rpc_latency", "RPC latency in milliseconds", latency.clone());
        Events {
            base,
            detail,
            registry: Mutex::new(registry),
            messages_in,
            bytes_in,
            sizes,
            messages_out,
            bytes_out,
            commits,
            rollbacks,
            finish_latency,
            delays,
            timers_in,
            latency,
            request_latencies,
        }
    }

    pub(crate) fn rpc_completed(
        &self,
        protocol: &'static str,
        rpc: Rpc,
        code: i32,
        took: Duration,
    ) {
        let waits = matches!(rpc, Rpc::Receive | Rpc::Pull);
        let call = Call {
            protocol_type: protocol,
            request_code: rpc.name(),
            response_code: code,
            is_long_polling: if waits { "true" } else { "false" },
        };
        self.latency.get_or_create(&call).observe(took.as_secs_f64() * 1000.0);
        // With code 0, the call goes on at another node.
        if protocol == GRPC && code != 0 {
            self.request_latencies.record_grpc(rpc.request_code(), code, took);
        }
    }

    pub(crate) fn sent(
        &self,
        topic: &Topic,
        kind: MessageType,
        bytes: usize,
        bodies: impl ExactSizeIterator<Item = usize>,
    ) {
        if self.detail == Detail::Node {
            return;
        }
        let incoming = Incoming {
            topic: Name(topic.clone()),
            message_type: message_type(kind),
            is_system: NOT_SYSTEM,
        };
        let messages = count(bodies.len());
        if self.detail == Detail::Full {
            let sizes = self.sizes.get_or_create(&incoming);
            for body in bodies {
                sizes.observe(f64::from(u32::try_from(body).unwrap_or(u32::MAX)));
            }
        }
        self.messages_in.get_or_create(&incoming).inc_by(messages);
        self.bytes_in.get_or_create(&incoming).inc_by(count(bytes));
    }

    pub(crate) fn delivered(&self, group: &ConsumerGroup, topic: &Topic, all: Tally, again: bool) {
        if self.detail == Detail::Node {
            return;
        }
        let outgoing = Outgoing {
            topic: Name(topic.clone()),
            consumer_group: Name(group.clone()),
            is_retry: is_retry(topic, again),
            is_system: NOT_SYSTEM,
        };
        self.messages_out.get_or_create(&outgoing).inc_by(all.messages);
        self.bytes_out.get_or_create(&outgoing).inc_by(all.bytes);
    }

    pub(crate) fn delayed(&self, topic: &Topic, delay: Duration) {
        if self.detail == Detail::Node {
            return;
        }
        let topic = OfTopic { topic: Name(topic.clone()) };
        self.timers_in.get_or_create(&topic).inc();
        if self.detail == Detail::Full {
            self.delays.get_or_create(&topic).observe(delay.as_secs_f64());
        }
    }

    pub(crate) fn transaction_ended(
        &self,
        topic: &Topic,
        verdict: Verdict,
        born: Timestamp,
        now: Timestamp,
    ) {
        if self.detail == Detail::Node {
            return;
        }
        let topic = OfTopic { topic: Name(topic.clone()) };
        match verdict {
            Verdict::Commit => {
                self.commits.get_or_create(&topic).inc();
                if self.detail == Detail::Full {
                    let took = now.since(born).as_secs_f64();
                    self.finish_latency.get_or_create(&topic).observe(took);
                }
            }
            Verdict::Rollback => {
                self.rollbacks.get_or_create(&topic).inc();
            }
        }
    }

    pub(crate) fn retain(&self, keep: &mut Keep<'_>) {
        self.messages_in.retain(keep);
        self.bytes_in.retain(keep);
        self.sizes.retain(keep);
        self.messages_out.retain(keep);
        self.bytes_out.retain(keep);
        self.commits.retain(keep);
        self.rollbacks.retain(keep);
        self.finish_latency.retain(keep);
        self.delays.retain(keep);
        self.timers_in.retain(keep);
    }

    /// Appends the event metrics and the gauges to `page`.
    pub(crate) fn write(
        &self,
        page: &mut String,
        storage: Storage,
        group_stats: Option<&BrokerGroupStats>,
        by_type: &TypeStats,
    ) -> fmt::Result {
        let registry = self.registry.lock();
        text::encode_registry(page, &registry)?;
        text::encode_registry(page, &storage.registry(&self.base))?;
        match group_stats {
            Some(group_stats) => {
                text::encode_registry(page, &by_type.own_gauges(&self.base))?;
                text::encode_registry(page, &group_stats.registry(&self.base, by_type))
            }
            None => Ok(()),
        }
    }
}
