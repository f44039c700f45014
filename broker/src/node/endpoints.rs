//! This node's HTTP endpoints for metrics, readiness and status.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{FutureExt, future::BoxFuture};
use gateway_core::{Hops, http_endpoints::HttpEndpoints};
use gateway_core::{build_info, supervisor::Readiness};
use proto::ErrorChain;
use proto::clock::millis;
use proto::standby::standing_name;
use proto::standby_rpc::Standing;
use raft::{Health, LogIndex, NodeId, Status};
use serde_json::json;
use tokio::sync::watch;

use crate::{machine::base::level, monitoring::Sample, operations::Broker};

/// This node's HTTP endpoints.
#[derive(Debug)]
pub(crate) struct NodeEndpoints {
    broker: Arc<Broker>,
    hops: Hops,
    stopping: AtomicBool,
    pub(super) handover: Handover,
}

/// A balancer's request that a stopping node release its clients, before their address moves.
#[derive(Debug, Default)]
pub(super) struct Handover {
    pub(super) requested: watch::Sender<bool>,
    pub(super) done: watch::Sender<bool>,
}

impl NodeEndpoints {
    /// Reports on `broker`, and on the calls that its access point forwards.
    pub(crate) fn new(broker: Arc<Broker>, hops: Hops) -> Arc<Self> {
        let stopping = AtomicBool::new(false);
        Arc::new(NodeEndpoints { broker, hops, stopping, handover: Handover::default() })
    }

    /// Start and end offset of the log on this node; empty before there is a log.
    fn span(&self) -> Range<u64> {
        let span = self.broker.replica.group.log_span();
        span.map_or(0..0, |span| span.start.0..span.end.0)
    }

    /// How far this node is from being ready. Unlike `/ready`, this needs a NameServer too: a
    /// balancer should keep a broker that has none, but a rolling restart must stop there.
    pub(super) fn readiness(&self) -> Readiness {
        let reason = match self.not_ready() {
            Some(reason) => reason,
            None if self.lacks_name_server() => {
                let reason = "no NameServer has accepted this broker's registration".to_owned();
                return Readiness::Waiting { reason };
            }
            None => return Readiness::Ready,
        };

        let group = &self.broker.replica.group;
        let chunks = group.received_snapshot_chunks();

        if group.has_caught_up() && self.has_leader() {
            // It waits for a membership change, which new entries do not bring closer.
            Readiness::CatchingUp { reason, position: 0 }
        } else if self.has_leader() || chunks > 0 {
            let status = group.status();
            let position = chunks + index(status.last) + index(status.applied);
            Readiness::CatchingUp { reason, position }
        } else {
            Readiness::Waiting { reason }
        }
    }

    fn lacks_name_server(&self) -> bool {
        let replica = &self.broker.replica;
        let is_configured = !replica.name_servers.current().is_empty();

        is_configured && !replica.metrics.name_servers.is_registered()
    }

    /// Whether this node is in contact with a leader that has a quorum.
    pub(super) fn has_leader(&self) -> bool {
        let group = &self.broker.replica.group;
        let status = group.status();

        status.leader.is_some() && status.met_leader && !group.health().borrow().quorum_lost
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Marks the node as not ready, so that load balancers send clients elsewhere.
    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }
}

fn index(index: Option<LogIndex>) -> u64 {
    index.map_or(0, |index| index.0)
}

/// Why the replica is not ready to serve, or `None` if it is.
fn not_ready_reason(status: &Status, health: &Health, caught_up: bool) -> Option<String> {
    if status.waits_to_be_added {
        return Some("waiting to be added to the group (mqadmin addLearner)".to_owned());
    }
    if !status.waiting_for.is_empty() {
        let nodes: Vec<String> = status.waiting_for.iter().map(ToString::to_string).collect();
        return Some(format!("waiting for node {}", nodes.join(", ")));
    }
    if health.quorum_lost {
        let down = health.down.iter().map(|node| format!("; node {node} is down"));
        return Some(std::iter::once("no leader with a quorum".to_owned()).chain(down).collect());
    }
    match status.leader {
        None => Some("no leader".to_owned()),
        Some(leader) if !status.met_leader => Some(format!(
            "node {leader} was the leader, and has not been in contact since this node \
                 started"
        )),
        // Elected, and still catching up.
        Some(leader) if leader == status.node_id && !status.role.is_leader() => {
            Some("becoming the leader".to_owned())
        }
        Some(_) if !status.role.is_leader() && (!caught_up || status.suspect) => {
            Some(format!("catching up with the leader; entry {} is applied", index(status.applied)))
        }
        Some(_) => predecessor(status).map(|node| format!("replacing node {node}")),
    }
}

/// The ending of a reason for not being ready, if there are host names that do not resolve.
pub(super) fn dns_failures() -> String {
    let names = proto::net::unresolved();
    if names.is_empty() {
        String::new()
    } else {
        format!("; DNS does not resolve {}", names.join(", "))
    }
}

/// An older member at this node's address. Until it is removed, the group tolerates one failure less.
fn predecessor(status: &Status) -> Option<NodeId> {
    let own = status.members.iter().find(|member| member.node_id == status.node_id)?;
    let at_address = status.members.iter().filter(|member| member.raft_addr == own.raft_addr);
    at_address.map(|member| member.node_id).find(|node| *node < own.node_id)
}

impl HttpEndpoints for NodeEndpoints {
    fn metrics(&self) -> String {
        let status = self.broker.replica.status();
        let kept = self.broker.view.retention_stats();
        let now = self.broker.view.clock().wall();
        let oldest_ms = kept.since.map_or(0, |since| millis(now.since(since)));
        self.broker.remove_deleted_series();
        let stats = self.broker.leader_stats().unwrap_or_else(|error| {
            tracing::warn!(error = %ErrorChain(&error), "failed to collect consumer group metrics");
            None
        });
        let sample = Sample {
            role: status.role.kind.as_str(),
            term: status.term.0,
            purged: index(status.purged),
            applied: index(status.applied),
            committed: index(status.committed),
            last: index(status.last),
            long_polls: self.broker.replica.waiting.len() + self.broker.replica.readers.len(),
            clients: self.broker.clients.registry().len() + self.broker.clients.classic.len(),
            send_bytes: self.broker.send.send_budget.used(),
            transactions: self.broker.view.unresolved(),
            timers: self.broker.view.timers_pending(),
            kept,
            log: self.span(),
            log_bytes: self.broker.replica.group.log_bytes(),
            syncs: self.broker.replica.group.log_syncs(),
            oldest_ms,
            clock_skew_ms: millis(self.broker.view.clock().skew()),
            log_time_ahead_ms: millis(self.broker.view.log_time().since(now)),
            disk_percent: self.broker.replica.disk.space().used_percent(),
            forwarded: self.hops.count(),
            upkeep: self.broker.replica.group.maintenance_stats(),
            fullest_disk_percent: self.broker.replica.disk.fullest_percent(),
            short_replicas: self.broker.replica.disk.short_replicas(),
            feature_level: self.broker.view.level().into(),
        };
        let (group_stats, by_type) = stats.unzip();
        self.broker.replica.metrics.peers.update(&self.broker.replica.group);
        self.broker.replica.metrics.standby.update(self.broker.replica.standby_status());
        self.broker.replica.metrics.text_with(
            &sample,
            group_stats.as_ref(),
            &by_type.unwrap_or_default(),
        )
    }

    fn not_ready(&self) -> Option<String> {
        if self.is_stopping() {
            return Some("stopping".to_owned());
        }
        match self.broker.replica.regions().standing() {
            Standing::Promoting => {
                return Some("a failover has begun (mqadmin promoteStandby)".to_owned());
            }
            Standing::Superseded => {
                return Some("superseded by a failover (mqadmin rejoinStandby)".to_owned());
            }
            _ => {}
        }
        let status = self.broker.replica.status();
        let caught_up = self.broker.replica.group.has_caught_up();
        let diverged = self.broker.replica.group.diverged_peers();
        let refuses_leader = status.leader.is_some_and(|leader| diverged.contains(&leader));
        let mut why =
            not_ready_reason(&status, &self.broker.replica.group.health().borrow(), caught_up)
                .or_else(|| refuses_leader.then(|| "no leader".to_owned()))?;
        for (node, mismatch) in &status.mismatches {
            why.push_str(&format!(
                "; node {node} has an incompatible protocol version: {mismatch}"
            ));
        }
        for node in diverged {
            why.push_str(&format!("; the log has diverged from that of node {node}"));
        }
        Some(why + &dns_failures())
    }

    fn hand_over(&self) -> Option<BoxFuture<'static, ()>> {
        self.is_stopping().then(|| {
            self.handover.requested.send_replace(true);
            let mut done = self.handover.done.subscribe();
            // An error means that the node has stopped.
            async move { drop(done.wait_for(|done| *done).await) }.boxed()
        })
    }

    fn status(&self) -> String {
        let status = self.broker.replica.status();
        let health = self.broker.replica.group.health().borrow().clone();
        let members: Vec<_> = status
            .members
            .iter()
            .map(|member| {
                json!({
                    "node_id": member.node_id.0,
                    "raft_address": member.raft_addr,
                    "client_address": member.client_addr,
                    "voter": member.voter,
                    "down": health.down.contains(&member.node_id),
                })
            })
            .collect();
        json!({
            "broker_name": self.broker.name().as_str(),
            "node_id": status.node_id.0,
            "group_id": status.group_id.map(|id| id.to_string()),
            "role": status.role.kind.as_str(),
            "term": status.term.0,
            "leader_id": status.leader.filter(|_| !health.quorum_lost).map(|leader| leader.0),
            "quorum_lost": health.quorum_lost,
            "purged": index(status.purged),
            "applied": index(status.applied),
            "committed": index(status.committed),
            "last": index(status.last),
            "log_start": self.span().start,
            "log_floor": self.broker.view.retention_stats().floor.0,
            "log_end": self.span().end,
            "members": members,
            "waiting_for": status.waiting_for.iter().map(|node| node.0).collect::<Vec<_>>(),
            "waits_to_be_added": status.waits_to_be_added,
            "mismatches": status
                .mismatches
                .iter()
                .map(|(node, mismatch)| json!({"node_id": node.0, "reason": mismatch.to_string()}))
                .collect::<Vec<_>>(),
            "standing": standing_name(self.broker.replica.regions().standing()),
            "drained": status.drained,
            "suspect": status.suspect,
            "feature_level": self.broker.view.level(),
            "understands_level": level::supported_level(),
            "build": build_info::status(),
        })
        .to_string()
    }
}
