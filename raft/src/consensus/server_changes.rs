//! Notifies of changes to the vote, the server state, the leader and the membership.
//!
//! openraft's server metrics also hold the time of the last contact with the leader, so on a
//! follower they change with every entry. Watching them from another thread would cost a wake-up
//! each time.

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::watch;

use super::machine::RaftNode;

/// Notifies `changes` until Raft stops. It must run on openraft's thread.
pub(crate) async fn forward(raft: RaftNode, changes: watch::Sender<()>) {
    let mut metrics = raft.server_metrics();
    let mut notified = None;
    loop {
        let mut current = metrics.borrow_and_update().clone();
        current.last_leader_contact = None;
        if notified.as_ref() != Some(&current) {
            notified = Some(current);
            changes.send_replace(());
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
