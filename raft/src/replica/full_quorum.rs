//! Refuses proposals while the followers that a quorum needs reject entries for lack of disk space.
//! Otherwise each would wait behind the rejected entry, and time out with an unknown outcome.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::sleep;

use super::shared::Shared;
use crate::NodeId;
use crate::consensus::machine::RaftNode;

/// A follower counts as full for this long after a rejection. The leader retries every 200 ms.
const REJECTION_AGE: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Reports each change to `set_full`. Runs until dropped.
pub(super) async fn run(shared: Shared, raft: RaftNode, set_full: impl Fn(bool)) {
    loop {
        shared.presence.next_disk_rejection().await;
        if !is_full(&shared, &raft) {
            continue;
        }
        tracing::warn!("no quorum has disk space: new commands are refused");
        set_full(true);
        while is_full(&shared, &raft) {
            sleep(CHECK_INTERVAL).await;
        }
        set_full(false);
        tracing::info!("followers no longer reject entries for lack of disk space");
    }
}

fn is_full(shared: &Shared, raft: &RaftNode) -> bool {
    let membership = raft.server_metrics().borrow_watched().membership_config.clone();
    let is_full = |id: &u64| shared.presence.was_full_within(NodeId(*id), REJECTION_AGE);
    let is_up = |id: &u64| *id == shared.local.node.0 || shared.presence.is_alive(NodeId(*id));
    membership.membership().get_joint_config().iter().any(|voters| {
        let storing = voters.iter().filter(|id| is_up(id) && !is_full(id));
        voters.iter().any(is_full) && storing.count() <= voters.len() / 2
    })
}
