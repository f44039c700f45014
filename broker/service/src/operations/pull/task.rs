//! Runs the rounds of a replica, one at a time: when pulls wait for one, and periodically.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::{ReadIndexClient, status::Refusal};
use proto::hop_rpc::ReadIndexRequest;
use raft::{LogIndex, NodeId};
use tokio::time::{sleep, timeout};
use tracing::info;

use super::PullOps;
use crate::replica::MAX_STALENESS;

/// The pause between rounds that no pull waits for.
const INTERVAL: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_millis(20);

enum Outcome {
    Current,
    /// Only the leader can serve pulls, for this reason.
    Behind(String),
    /// Forwarding would not help the pulls that wait for messages.
    NoLeader,
}

/// Runs until dropped.
pub async fn run(ops: Arc<PullOps>, leader: ReadIndexClient) {
    let reads = &ops.replica.replica_reads;
    let mut roles = ops.replica.role();
    let mut pause = INTERVAL;
    let mut snapshots = 0;
    loop {
        tokio::select! {
            () = reads.wanted.notified() => {}
            () = sleep(pause), if !reads.pause_if_idle() => {}
        }
        let began = Instant::now();
        let role = *roles.borrow();
        let outcome = tokio::select! {
            outcome = round(&ops, &leader, began + MAX_STALENESS) => outcome,
            true = async { roles.wait_for(|now| *now != role).await.is_ok() } => Outcome::NoLeader,
        };
        pause = INTERVAL;
        match outcome {
            Outcome::Current => reads.round_succeeded(began),
            Outcome::Behind(reason) => {
                if reads.set_behind() {
                    info!(reason, "classic pulls go to the leader for now");
                    ops.replica.readers.wake_all();
                }
            }
            Outcome::NoLeader => pause = RETRY_DELAY,
        }
        // The messages in a snapshot wake no pulls.
        let installed = ops.replica.group.maintenance_stats().snapshots_installed;
        if std::mem::replace(&mut snapshots, installed) != installed {
            ops.replica.readers.wake_all();
        }
    }
}

async fn round(ops: &PullOps, leader: &ReadIndexClient, deadline: Instant) -> Outcome {
    let reads = &ops.replica.replica_reads;
    let mut request = ReadIndexRequest {
        conflicts_version: reads.begin_round(),
        served: ops.served.take(),
        ..Default::default()
    };
    if ops.replica.is_leader() {
        ops.add_served(request.served);
        return ops
            .replica
            .catch_up(deadline)
            .await
            .map_or(Outcome::NoLeader, |()| Outcome::Current);
    }
    request.broker_name = ops.replica.name().to_string();
    ops.take_traced_pulls(&mut request);
    let has_traces = request.has_lost_traces || !request.traced_pulls.is_empty();

    let response = leader.call(ops.replica.name(), request, deadline).await;
    if has_traces && response.is_err() {
        ops.note_lost_traces();
    }

    let response = match response {
        Ok(response) => response,
        Err(refusal @ (Refusal::Upstream { .. } | Refusal::Unauthenticated { .. })) => {
            return Outcome::Behind(refusal.to_string());
        }
        Err(_) => return Outcome::NoLeader,
    };
    for topic in response.conflicts.iter().flat_map(|conflicts| reads.set_conflicts(conflicts)) {
        ops.replica.readers.wake_topic(&topic);
    }
    let mut roles = ops.replica.role();
    let responder = (response.term, Some(NodeId(response.leader)));
    let caught_up = async {
        // An index says nothing about a log that has diverged from the leader's.
        let follows = roles.wait_for(|role| (role.term.0, role.leader) == responder).await.is_ok();
        ops.replica.group.applied(LogIndex(response.index)).await;
        follows
    };
    match timeout(MAX_STALENESS, caught_up).await {
        Ok(true) => Outcome::Current,
        Ok(false) | Err(_) => Outcome::Behind("this replica is behind its leader".to_owned()),
    }
}
