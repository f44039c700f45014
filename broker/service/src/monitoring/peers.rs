//! The round trip, the lag and the divergence of each peer.

use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use raft::{Group, NodeId};

const METRICS: [(&str, &str); 4] = [
    ("raft_peer_round_trip_seconds", "Round trip to a connected peer"),
    ("raft_peer_lag_entries", "Entries that a peer lacks; reported by the leader"),
    ("raft_peer_lag_bytes", "Bytes of the log that a peer lacks; reported by the leader"),
    ("raft_peer_diverged", "1 if a connected peer has committed other entries than this node"),
];

type Series = Vec<(NodeId, f64)>;

/// The series of each of [`METRICS`].
#[derive(Debug, Default, Clone)]
pub struct PeerGauges(Arc<Mutex<[Series; 4]>>);

impl PeerGauges {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let this = PeerGauges::default();
        registry.register_collector(Box::new(this.clone()));
        this
    }

    pub fn update<O: Send + 'static>(&self, group: &Group<O>) {
        let [mut round_trips, mut entries, mut bytes] = <[Series; 3]>::default();
        round_trips.extend(
            group.round_trips().into_iter().map(|(id, round_trip)| (id, round_trip.as_secs_f64())),
        );
        if let Some(replication) = group.replication() {
            let lags = replication
                .members
                .iter()
                .filter_map(|progress| Some((progress.member.node_id, progress.lag?)));
            for (peer, lag) in lags.filter(|(peer, _)| *peer != replication.leader) {
                entries.push((peer, lag.entries as f64));
                bytes.push((peer, lag.bytes as f64));
            }
        }
        let diverged = group.diverged_peers();
        let diverged =
            round_trips.iter().map(|(id, _)| (*id, diverged.contains(id).into())).collect();
        *self.0.lock() = [round_trips, entries, bytes, diverged];
    }
}

impl Collector for PeerGauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        for ((name, help), series) in METRICS.iter().zip(&*self.0.lock()) {
            let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (peer, value) in series {
                metric.encode_family(&[("peer", peer.0)])?.encode_gauge(value)?;
            }
        }
        Ok(())
    }
}
