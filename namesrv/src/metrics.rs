//! The NameServer's Prometheus metrics.

use parking_lot::Mutex;
use prometheus_client::{
    encoding::text::{encode, encode_registry},
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};
use proto::standby_rpc::MissingGroup;

/// The labels by which brokers name their broker group.
type GroupLabels = Vec<(&'static str, String)>;

/// Values that are sampled at each scrape.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Sample {
    pub(crate) groups: usize,
    pub(crate) leaders: usize,
    pub(crate) nodes: usize,
    pub(crate) nodes_down: usize,
    pub(crate) topics: usize,
    pub(crate) clients: usize,
    pub(crate) forwarded: u64,
}

/// All metrics.
#[derive(Debug)]
pub struct Metrics {
    registry: Mutex<Registry>,
    /// Has the prefix that brokers use, so that one query covers both.
    build: Registry,
    accepted: Counter,
    refused: Counter,
    groups: Gauge,
    leaders: Gauge,
    nodes: Gauge,
    nodes_down: Gauge,
    topics: Gauge,
    clients: Gauge,
    forwarded: Counter,
    missing_groups: Family<GroupLabels, Gauge>,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("raftmq_namesrv");
        let accepted = Counter::default();
        let refused = Counter::default();
        let forwarded = Counter::default();
        let help = "Client requests forwarded to brokers";
        registry.register("forwarded_calls", help, forwarded.clone());
        registry.register("reports", "Broker reports accepted", accepted.clone());
        registry.register("reports_refused", "Broker reports rejected", refused.clone());
        let missing_groups = Family::<GroupLabels, Gauge>::default();
        let help = "1 for a broker group that has no running replica in this region";
        registry.register("group_missing", help, missing_groups.clone());
        let mut gauge = |name: &str, help: &str| {
            let gauge: Gauge = Gauge::default();
            registry.register(name, help, gauge.clone());
            gauge
        };
        let groups = gauge("groups", "Broker groups with a live node");
        let leaders = gauge("leaders", "Broker groups with a known leader");
        let nodes = gauge("nodes", "Live broker nodes");
        let nodes_down = gauge("nodes_down", "Members of broker groups that do not report");
        let topics = gauge("topics", "Topics with a route");
        let clients = gauge("clients", "Clients of this access point");
        let mut build = Registry::with_prefix("raftmq");
        gateway_core::build_info::register_metric(&mut build);
        Self {
            registry: Mutex::new(registry),
            build,
            accepted,
            refused,
            groups,
            leaders,
            nodes,
            nodes_down,
            topics,
            clients,
            forwarded,
            missing_groups,
        }
    }
}

impl Metrics {
    /// Adds the counters of the audit log, and the expiry of certificates.
    pub(crate) fn add_security(&self, security: &gateway_core::Security) {
        security.register_metrics(&mut self.registry.lock());
    }

    pub(crate) fn add_capacity(&self, capacity: &gateway_core::capacity::Capacity) {
        capacity.register_metrics(&mut self.registry.lock());
    }

    /// Counts a broker report.
    pub(crate) fn count_report(&self, accepted: bool) {
        let counter = if accepted { &self.accepted } else { &self.refused };
        counter.inc();
    }

    pub(crate) fn set_missing_groups(&self, groups: Vec<MissingGroup>) {
        // The lock keeps a concurrent scrape from seeing a part of them.
        let _registry = self.registry.lock();
        self.missing_groups.clear();
        for group in groups {
            let labels = vec![("cluster", group.cluster), ("node_id", group.broker_name)];
            self.missing_groups.get_or_create(&labels).set(1);
        }
    }

    /// Encodes all metrics in the OpenMetrics text format.
    pub(crate) fn encode_text(&self, sample: Sample) -> String {
        let gauges = [
            (&self.groups, sample.groups),
            (&self.leaders, sample.leaders),
            (&self.nodes, sample.nodes),
            (&self.nodes_down, sample.nodes_down),
            (&self.topics, sample.topics),
            (&self.clients, sample.clients),
        ];
        for (gauge, value) in gauges {
            gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
        }
        let mut text = String::new();
        let registry = self.registry.lock();
        // Under the lock, so that concurrent scrapes do not add the same increase twice.
        self.forwarded.inc_by(sample.forwarded.saturating_sub(self.forwarded.get()));

        encode_registry(&mut text, &self.build).expect("a String takes any text");
        encode(&mut text, &registry).expect("a String takes any text");
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_has_counts_and_samples() {
        let metrics = Metrics::default();
        metrics.count_report(true);
        metrics.count_report(false);
        let text =
            metrics.encode_text(Sample { groups: 2, nodes: 5, forwarded: 7, ..Sample::default() });
        for line in [
            "raftmq_namesrv_reports_total 1",
            "raftmq_namesrv_reports_refused_total 1",
            "raftmq_namesrv_groups 2",
            "raftmq_namesrv_nodes 5",
            "raftmq_namesrv_forwarded_calls_total 7",
        ] {
            assert!(text.contains(line), "{line} is missing in {text}");
        }
    }
}
