//! Detects when a node has caught up with its group for the first time since it started.
//!
//! A follower knows the leader's commit index but not how many bytes it lacks, so it measures in
//! rounds: each applies what was committed when it began, and a short round leaves a small lag.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::{Instant, sleep};

use super::local::LocalNode;
use crate::NodeId;
use crate::consensus::machine::RaftNode;
use crate::network::presence::Presence;

/// The longest round after which a node counts as caught up.
const MAX_ROUND: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns once the node has connected to its leader and caught up.
pub(crate) async fn run(raft: RaftNode, local: Arc<LocalNode>, presence: Arc<Presence>) {
    // Without DNS a node still receives entries, but it could never lead.
    let reaches = |node| node == local.node || presence.round_trip(node).is_some();
    let leader = || raft.server_metrics().borrow_watched().current_leader.map(NodeId);
    while !leader().is_some_and(reaches) {
        sleep(POLL_INTERVAL).await;
    }
    let mut metrics = raft.data_metrics();
    let mut round: Option<(u64, Instant)> = None;
    loop {
        let term = raft.server_metrics().borrow_watched().vote.leader_id().term;
        let (committed, applied) = {
            let now = metrics.borrow_watched();
            (now.cluster_committed, now.last_applied.map(|id| id.index()))
        };
        // A leader's commit index is current only once it has committed in its own term.
        let committed = committed.filter(|id| **id.committed_leader_id() == term);
        round = round.or_else(|| committed.map(|id| (id.index(), Instant::now())));
        match round {
            Some((target, began)) if applied >= Some(target) => {
                if began.elapsed() <= MAX_ROUND {
                    tracing::info!(applied, "caught up with the group");
                    return local.set_caught_up();
                }
                round = None;
            }
            _ if metrics.changed().await.is_err() => return,
            _ => {}
        }
    }
}
