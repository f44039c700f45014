//! The broker's metrics, with one recording function per event. Events are exported under RaftMQ's
//! own names and under RocketMQ's.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use commitlog::SyncStats;
use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeLabelSet, text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use proto::{ConsumerGroup, Timestamp, Topic, clock::millis, v2::MessageType};
use raft::MaintenanceStats;

use super::active_groups::ActiveGroups;
use super::address_probes::AddressProbes;
use super::backup::BackupMetrics;
use super::detail::Detail;
use super::differences::DifferenceGauges;
use super::evictions::Evictions;
use super::gauges::{BrokerGroupStats, Storage, TypeStats};
use super::guards::GuardMetrics;
use super::label::{GRPC, NodeLabels, Rpc, count};
use super::latency::Latency;
use super::name_servers::NameServerStates;
use super::named_family::Keep;
use super::peers::PeerGauges;
use super::placement::PlacementMetrics;
use super::rates::{Rates, Tally};
use super::rocketmq::Events;
use super::standby::StandbyGauges;
use super::tier::TierMetrics;
use super::users::UserMetrics;
use crate::machine::{Count, RecallOutcome, RetentionStats, Series, Unresolved, Verdict};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Call {
    pub(crate) rpc: &'static str,
    pub(crate) code: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    rpc: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct VerdictLabel {
    verdict: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RecallLabel {
    outcome: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RoleLabel {
    role: &'static str,
}

/// Reads a gauge's value from a sample.
type Source = fn(&Sample) -> u64;
/// Reads the value of an externally maintained counter from a sample.
type Sum = fn(&Sample) -> u64;
/// A histogram for each RPC.
type Seconds = Family<Labels, Histogram, fn() -> Histogram>;

/// Positions and counts that are read at scrape time.
#[derive(Debug, Clone, Default)]
pub struct Sample {
    /// Role's name.
    pub role: &'static str,
    /// Raft term.
    pub term: u64,
    /// Last purged index.
    pub purged: u64,
    /// Last applied index.
    pub applied: u64,
    /// Last committed index.
    pub committed: u64,
    /// Last index.
    pub last: u64,
    /// Waiting long polls.
    pub long_polls: usize,
    /// Clients registered.
    pub clients: usize,
    /// Bytes of sends in progress.
    pub send_bytes: usize,
    /// Unresolved transactions.
    pub transactions: Unresolved,
    /// Number of pending delayed messages.
    pub timers: u64,
    /// Retention statistics of the log.
    pub kept: RetentionStats,
    /// Start and end offset of the log on this node.
    pub log: Range<u64>,
    /// Bytes of the log on this node, without its gaps.
    pub log_bytes: u64,
    /// Number and duration of log fsyncs.
    pub syncs: SyncStats,
    /// Age in ms of the oldest retained segment.
    pub oldest_ms: u64,
    /// Usage of this node's disk.
    pub disk_percent: u64,
    /// Client calls forwarded to other nodes.
    pub forwarded: u64,
    /// Snapshot, scrub and repair statistics.
    pub upkeep: MaintenanceStats,
    /// Usage of the fullest disk among all replicas.
    pub fullest_disk_percent: u64,
    /// Replicas whose disk is above `log.disk_high`.
    pub short_replicas: u64,
    /// The group's feature level.
    pub feature_level: u64,
    /// Distance between this node's wall clock and the quorum's.
    pub clock_skew_ms: u64,
    /// How far log time is ahead of the quorum's wall clocks.
    pub log_time_ahead_ms: u64,
}

/// The node's metrics. Cheap to update from many threads.
pub struct Metrics {
    pub(crate) registry: Mutex<Registry>,
    rates: Rates,
    pub latency: Latency,
    rocketmq: Events,
    pub active_groups: ActiveGroups,
    pub(crate) evictions: Evictions,
    pub(crate) guards: GuardMetrics,
    pub(crate) users: UserMetrics,
    pub placement: PlacementMetrics,
    pub peers: PeerGauges,
    pub standby: StandbyGauges,
    pub differences: DifferenceGauges,
    pub name_servers: NameServerStates,
    pub address_probes: AddressProbes,
    /// For the expiry of its certificates.
    pub(crate) transport: OnceLock<gateway_core::transport::Transport>,
    /// Set if `backup.url` is.
    pub backup: OnceLock<Arc<BackupMetrics>>,
    calls: Family<Call, Counter>,
    seconds: Seconds,
    sent_messages: Counter,
    sent_bytes: Counter,
    delivered_messages: Counter,
    delivered_bytes: Counter,
    redelivered_messages: Counter,
    acked_messages: Counter,
    undeliverable_messages: Counter,
    transaction_checks: Counter,
    transactions_ended: Family<VerdictLabel, Counter>,
    timer_lateness: Histogram,
    recalls: Family<RecallLabel, Counter>,
    role: Family<RoleLabel, Gauge>,
    gauges: Vec<(Source, Gauge<i64, AtomicI64>)>,
    sums: Vec<(Sum, Counter)>,
}

/// 0.25 ms to 16 s in powers of two: finer than a disk's sync, longer than most long polls.
fn latency_buckets() -> Histogram {
    Histogram::new(prometheus_client::metrics::histogram::exponential_buckets(0.000_25, 2.0, 17))
}

/// 1 ms to 65 s in powers of two. On-time deliveries fall into the first bucket.
fn lateness_buckets() -> Histogram {
    Histogram::new(prometheus_client::metrics::histogram::exponential_buckets(0.001, 2.0, 17))
}

const ROLES: [&str; 4] = ["leader", "follower", "learner", "candidate"];

/// Name, help and source of each plain gauge.
const GAUGES: [(&str, &str, Source); 26] = [
    ("raft_term", "Raft term", |s| s.term),
    ("raft_purged_index", "Last index purged from the log", |s| s.purged),
    ("raft_applied_index", "Last index applied to the state", |s| s.applied),
    ("raft_committed_index", "Last index known to be committed", |s| s.committed),
    ("raft_last_index", "Last index in the log", |s| s.last),
    ("long_polls", "Long polls waiting for messages", |s| count(s.long_polls)),
    ("clients", "Clients registered with this node", |s| count(s.clients)),
    ("transactions_pending", "Unresolved transactions that producers may still end", |s| {
        count(s.transactions.pending)
    }),
    ("timers_pending", "Delayed messages that are not due yet", |s| s.timers),
    ("transactions_parked", "Parked transactions, left to an administrator", |s| {
        count(s.transactions.parked)
    }),
    ("log_start_offset", "Start offset of the log on this node", |s| s.log.start),
    ("log_end_offset", "End offset of the log on this node", |s| s.log.end),
    ("log_floor_offset", "Log offset below which nothing is retained", |s| s.kept.floor.0),
    ("log_retained_bytes", "Bytes of the log on this node", |s| s.log_bytes),
    ("log_live_bytes", "Bytes of retained messages", |s| s.kept.bytes),
    ("log_carried_bytes", "Bytes of messages relocated so that old segments can be deleted", |s| {
        s.kept.carried_bytes
    }),
    ("log_oldest_seconds", "Age of the oldest segment that is still needed", |s| {
        s.oldest_ms / 1000
    }),
    ("disk_used_percent", "Usage of this node's fullest file system", |s| s.disk_percent),
    ("snapshot_made_milliseconds", "Duration of this node's last snapshot", |s| {
        s.upkeep.snapshot_made_ms
    }),
    ("snapshot_installed_milliseconds", "Duration of the last snapshot installation", |s| {
        s.upkeep.snapshot_installed_ms
    }),
    ("replica_disk_used_percent", "Usage of the fullest disk among all replicas", |s| {
        s.fullest_disk_percent
    }),
    ("replicas_short_of_disk", "Replicas whose disk is above log.disk_high", |s| s.short_replicas),
    ("clock_skew_ms", "Offset of the wall clock from the quorum's", |s| s.clock_skew_ms),
    ("log_time_ahead_ms", "Lead of log time over the quorum's clocks", |s| s.log_time_ahead_ms),
    ("feature_level", "Feature level of the group", |s| s.feature_level),
    ("send_bytes_in_progress", "Bytes of sends in progress", |s| count(s.send_bytes)),
];

/// Name, help and source of each externally maintained counter.
const SUMS: [(&str, &str, Sum); 12] = [
    ("log_syncs", "Log fsyncs", |s| s.syncs.count),
    ("log_sync_milliseconds", "Total duration of log fsyncs", |s| millis(s.syncs.took)),
    ("snapshots_made", "Snapshots of this node's state", |s| s.upkeep.snapshots_made),
    ("snapshots_sent", "Snapshots sent to other replicas", |s| s.upkeep.snapshots_sent),
    ("snapshot_sent_bytes", "Snapshot bytes sent", |s| s.upkeep.snapshot_sent_bytes),
    ("snapshot_spared_bytes", "Snapshot bytes that the receivers already had", |s| {
        s.upkeep.snapshot_spared_bytes
    }),
    ("snapshots_installed", "Snapshots installed from other replicas", |s| {
        s.upkeep.snapshots_installed
    }),
    ("scrubbed_bytes", "Bytes scrubbed for corruption", |s| s.upkeep.scrubbed_bytes),
    ("scrub_rounds", "Completed scrub passes", |s| s.upkeep.scrub_rounds),
    ("damage_found", "Corruptions found on disk", |s| s.upkeep.damage_found),
    ("damage_repaired", "Corruptions repaired", |s| s.upkeep.damage_repaired),
    ("forwarded_calls", "Client requests forwarded to other nodes", |s| s.forwarded),
];

impl Default for Metrics {
    fn default() -> Self {
        Metrics::new(NodeLabels::default())
    }
}

impl Metrics {
    /// Creates the metrics, all zero.
    pub fn new(base: NodeLabels) -> Self {
        Self::with_detail(base, Detail::Full)
    }

    pub fn with_detail(base: NodeLabels, detail: Detail) -> Self {
        let mut registry = base.prefixed("raftmq");
        gateway_core::build_info::register_metric(&mut registry);
        let calls = Family::default();
        registry.register("calls", "RPCs completed, by RocketMQ status code", calls.clone());
        let seconds: Seconds = Family::new_with_constructor(latency_buckets);
        registry.register("call_seconds", "RPC latency", seconds.clone());
        let mut counter = |name: &str, help: &str| {
            let counter = Counter::default();
            registry.register(name, help, counter.clone());
            counter
        };
        let sent_messages = counter("sent_messages", "Messages stored");
        let sent_bytes = counter("sent_bytes", "Bytes of messages stored, as received");
        let delivered_messages = counter("delivered_messages", "Messages delivered to consumers");
        let delivered_bytes =
            counter("delivered_bytes", "Bytes of messages delivered to consumers");
        let redelivered_messages = counter("redelivered_messages", "Redeliveries");
        let acked_messages = counter("acked_messages", "Deliveries acknowledged");
        let undeliverable_messages = counter(
            "undelivered_messages",
            "Deliveries released because the consumer disconnected or they did not fit a response",
        );
        let transaction_checks =
            counter("transaction_checks", "Transaction checks sent to producers");
        let timer_lateness = lateness_buckets();
        let help = "Seconds of log time from when a delayed message was due until it was visible";
        registry.register("timer_lateness_seconds", help, timer_lateness.clone());
        let recalls = Family::default();
        registry.register("recalls", "Recalls of delayed messages, by outcome", recalls.clone());
        let transactions_ended = Family::default();
        let help = "Transactions ended, by verdict";
        registry.register("transactions_ended", help, transactions_ended.clone());
        let role = Family::<RoleLabel, Gauge>::default();
        registry.register("raft_role", "1 for the role of this node", role.clone());
        let gauges = GAUGES
            .iter()
            .map(|(name, help, source)| {
                let gauge = Gauge::<i64, AtomicI64>::default();
                registry.register(*name, *help, gauge.clone());
                (*source, gauge)
            })
            .collect();
        let sums = SUMS
            .iter()
            .map(|(name, help, source)| {
                let counter = Counter::default();
                registry.register(*name, *help, counter.clone());
                (*source, counter)
            })
            .collect();
        Metrics {
            evictions: Evictions::register(&mut registry),
            guards: GuardMetrics::register(&mut registry),
            users: UserMetrics::register(&mut registry),
            placement: PlacementMetrics::register(&mut registry),
            peers: PeerGauges::register(&mut registry),
            standby: StandbyGauges::register(&mut registry),
            differences: DifferenceGauges::register(&mut registry),
            name_servers: NameServerStates::default(),
            address_probes: AddressProbes::default(),
            transport: OnceLock::new(),
            backup: OnceLock::new(),
            registry: Mutex::new(registry),
            rates: Rates::default(),
            latency: Latency::default(),
            rocketmq: Events::new(base, detail),
            active_groups: ActiveGroups::default(),
            calls,
            seconds,
            sent_messages,
            sent_bytes,
            delivered_messages,
            delivered_bytes,
            redelivered_messages,
            acked_messages,
            undeliverable_messages,
            transaction_checks,
            transactions_ended,
            timer_lateness,
            recalls,
            role,
            gauges,
            sums,
        }
    }

    /// Records an RPC that completed with this RocketMQ status code (0: returned to the gateway).
    pub(crate) fn rpc_completed(&self, rpc: Rpc, code: i32, took: Duration) {
        self.call_completed(GRPC, rpc, code, took);
    }

    pub(crate) fn call_completed(
        &self,
        protocol: &'static str,
        rpc: Rpc,
        code: i32,
        took: Duration,
    ) {
        if rpc == Rpc::Send && code != 0 {
            self.latency.sent(took);
        } else if matches!(rpc, Rpc::Pull | Rpc::Receive) && code != 0 {
            self.rates.add([Series::Polls], Count { calls: 1, ..Count::default() });
        }
        self.count_call(protocol, rpc, code, took);
    }

    /// The part of [`Self::call_completed`] that belongs to the replica which responds.
    pub(crate) fn count_call(&self, protocol: &'static str, rpc: Rpc, code: i32, took: Duration) {
        self.calls.get_or_create(&Call { rpc: rpc.name(), code }).inc();
        self.seconds.get_or_create(&Labels { rpc: rpc.name() }).observe(took.as_secs_f64());
        self.rocketmq.rpc_completed(protocol, rpc, code, took);
    }

    /// Records the stored messages of one call: their total size as received, and each body's size.
    pub fn sent(
        &self,
        place: (&Topic, MessageType),
        bytes: usize,
        bodies: impl ExactSizeIterator<Item = usize>,
    ) {
        let (topic, kind) = place;
        self.sent_in(1, topic, kind, bytes, bodies);
    }

    /// Like [`Self::sent`], for the messages of several requests.
    pub(crate) fn sent_in(
        &self,
        requests: usize,
        topic: &Topic,
        kind: MessageType,
        bytes: usize,
        bodies: impl ExactSizeIterator<Item = usize>,
    ) {
        self.sent_messages.inc_by(count(bodies.len()));
        self.sent_bytes.inc_by(count(bytes));
        let of_kind = match kind {
            MessageType::Transaction => Some(Series::Half),
            MessageType::Delay => Some(Series::Delayed),
            _ => None,
        };
        let series = [Series::Put, Series::Sent(topic.clone())].into_iter().chain(of_kind);
        self.rates.add(
            series,
            Count { messages: count(bodies.len()), bytes: count(bytes), calls: count(requests) },
        );
        self.rocketmq.sent(topic, kind, bytes, bodies);
    }

    /// Records messages delivered to a consumer; with `again`, as redeliveries.
    pub fn delivered(&self, place: (&ConsumerGroup, &Topic), all: Tally, again: bool) {
        let (group, topic) = place;
        if all.messages > 0 {
            self.add_delivery_rates(
                group,
                topic,
                Count { messages: all.messages, bytes: all.bytes, calls: 1 },
            );
        }
        self.count_delivered(group, topic, all, again);
    }

    /// The part of [`Self::delivered`] that the leader keeps for its broker group.
    pub(crate) fn add_delivery_rates(&self, group: &ConsumerGroup, topic: &Topic, count: Count) {
        self.active_groups.delivered(group);
        self.rates.add([Series::Got, Series::Delivered(group.clone(), topic.clone())], count);
    }

    /// The part of [`Self::delivered`] that belongs to the replica which delivers.
    pub(crate) fn count_delivered(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        all: Tally,
        again: bool,
    ) {
        if all.messages == 0 {
            return;
        }
        self.active_groups.delivered(group);
        self.delivered_messages.inc_by(all.messages);
        self.delivered_bytes.inc_by(all.bytes);
        if again {
            self.redelivered_messages.inc_by(all.messages);
        }
        self.rocketmq.delivered(group, topic, all, again);
    }

    pub(crate) fn detail(&self) -> Detail {
        self.rocketmq.detail
    }

    /// Filters everything that is counted by topic or consumer group.
    pub fn retain(&self, keep: &mut Keep<'_>) {
        self.rocketmq.retain(keep);
        self.evictions.retain(keep);
        self.placement.retain(keep);
        self.rates.retain(keep);
    }

    /// Message rates.
    pub fn rates(&self) -> &Rates {
        &self.rates
    }

    /// Records a stored delayed message and its delay.
    pub fn delayed(&self, topic: &Topic, delay: Duration) {
        self.rocketmq.delayed(topic, delay);
    }

    /// Records acknowledged deliveries.
    pub fn acked(&self, deliveries: usize) {
        self.acked_messages.inc_by(count(deliveries));
    }

    /// Records deliveries that could not be written to the consumer.
    pub fn undelivered(&self, deliveries: usize) {
        self.undeliverable_messages.inc_by(count(deliveries));
    }

    /// Records how late a delayed message entered its queue.
    pub fn fired(&self, late: Duration) {
        self.timer_lateness.observe(late.as_secs_f64());
        self.rates.add([Series::Fired], Count::ONE);
    }

    /// Records the outcome of a recall.
    pub fn recalled(&self, outcome: RecallOutcome) {
        let outcome = match outcome {
            RecallOutcome::Done => "done",
            RecallOutcome::Delivered => "delivered",
            RecallOutcome::Unknown => "unknown",
        };
        self.recalls.get_or_create(&RecallLabel { outcome }).inc();
    }

    /// Records transaction checks sent to producers.
    pub(crate) fn transactions_checked(&self, transactions: usize) {
        self.transaction_checks.inc_by(count(transactions));
    }

    /// Records the end, at `now`, of a transaction that began at `born`.
    pub(crate) fn transaction_ended(
        &self,
        topic: &Topic,
        verdict: Verdict,
        (born, now): (Timestamp, Timestamp),
    ) {
        let label = match verdict {
            Verdict::Commit => "commit",
            Verdict::Rollback => "rollback",
        };
        self.transactions_ended.get_or_create(&VerdictLabel { verdict: label }).inc();
        self.rocketmq.transaction_ended(topic, verdict, born, now);
    }

    /// Renders the Prometheus text from `sample` and, on the leader, the group's statistics.
    pub fn text(&self, sample: &Sample, group_stats: Option<&BrokerGroupStats>) -> String {
        self.text_with(sample, group_stats, &TypeStats::default())
    }

    pub fn text_with(
        &self,
        sample: &Sample,
        group_stats: Option<&BrokerGroupStats>,
        by_type: &TypeStats,
    ) -> String {
        for role in ROLES {
            let gauge = self.role.get_or_create(&RoleLabel { role });
            gauge.set(i64::from(role == sample.role));
        }
        for (source, gauge) in &self.gauges {
            gauge.set(i64::try_from(source(sample)).unwrap_or(i64::MAX));
        }
        for (source, counter) in &self.sums {
            // The sources are monotonic, and scrapes are sequential.
            let more = source(sample).saturating_sub(counter.get());
            counter.inc_by(more);
        }
        let mut page = String::new();
        let registry = self.registry.lock();
        let storage = Storage { bytes: sample.log_bytes, reserve_ms: sample.oldest_ms };
        text::encode_registry(&mut page, &registry)
            .and_then(|()| self.rocketmq.write(&mut page, storage, group_stats, by_type))
            .and_then(|()| text::encode_eof(&mut page))
            .expect("a String takes any text");
        page
    }

    pub fn add_backup(&self, metrics: BackupMetrics) -> Arc<BackupMetrics> {
        let metrics = self.backup.get_or_init(|| Arc::new(metrics));
        let mut registry = self.registry.lock();
        registry.register_collector(Box::new(Arc::clone(metrics)));
        Arc::clone(metrics)
    }

    pub fn request_latencies(&self) -> Arc<gateway_core::remoting::RequestLatencies> {
        Arc::clone(&self.rocketmq.request_latencies)
    }

    pub fn add_tier(&self, metrics: Arc<TierMetrics>) {
        self.registry.lock().register_collector(Box::new(metrics));
    }

    /// Adds the counters of the audit log, and the expiry of certificates.
    pub fn add_security(&self, security: &gateway_core::Security) {
        self.transport.get_or_init(|| security.transport().clone());
        security.register_metrics(&mut self.registry.lock());
    }

    pub fn add_capacity(&self, capacity: &gateway_core::capacity::Capacity) {
        capacity.register_metrics(&mut self.registry.lock());
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_names_what_was_counted() {
        let base = NodeLabels { cluster: "c".into(), node_id: "broker-a".into() };
        let metrics = Metrics::new(base);
        let topic = "t".parse().unwrap();
        metrics.rpc_completed(Rpc::Send, 20_000, Duration::from_millis(3));
        metrics.sent((&topic, MessageType::Fifo), 2048, [1000, 24].into_iter());
        metrics.delivered(
            (&"g".parse().unwrap(), &topic),
            Tally { messages: 1, bytes: 1024 },
            true,
        );
        let sample = Sample { role: "leader", term: 7, ..Sample::default() };
        let page = metrics.text(&sample, None);
        let node = "cluster=\"c\",node_type=\"broker\",node_id=\"broker-a\"";
        let base = format!("{node},topic=\"t\"");
        let into = format!("{base},message_type=\"fifo\",is_system=\"false\"");
        let out = "consumer_group=\"g\",is_retry=\"true\",is_system=\"false\"";
        for line in [
            format!("rocketmq_messages_in_total{{{into}}} 2"),
            format!("rocketmq_throughput_in_total{{{into}}} 2048"),
            format!("rocketmq_messages_out_total{{{base},{out}}} 1"),
            format!("rocketmq_throughput_out_total{{{base},{out}}} 1024"),
        ] {
            assert!(page.contains(&line), "{line} is missing in\n{page}");
        }
        assert_eq!(page.matches("# EOF").count(), 1, "{page}");
        for line in [
            "raftmq_calls_total{BASE,rpc=\"send\",code=\"20000\"} 1",
            "raftmq_sent_messages_total{BASE} 2",
            "raftmq_sent_bytes_total{BASE} 2048",
            "raftmq_redelivered_messages_total{BASE} 1",
            "raftmq_raft_role{BASE,role=\"leader\"} 1",
            "raftmq_raft_role{BASE,role=\"follower\"} 0",
            "raftmq_raft_term{BASE} 7",
        ] {
            let line = line.replace("BASE", node);
            assert!(page.contains(&line), "{line} is missing in\n{page}");
        }
    }
}
