//! Completes a membership change that a previous leader left in joint consensus.
//!
//! A joint configuration needs a majority of both voter sets, so it is more fragile than either.
//! The group moves on to the new set; removed voters stay as learners. A leader that a
//! planned switch has left without a vote transfers its leadership.

use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver as _;
use proto::ErrorChain;
use tokio::time::{MissedTickBehavior, interval};

use super::lock::ChangeLock;
use crate::consensus::machine::RaftNode;
use crate::leadership::transfer::LeaderTransfer;

/// Interval at which a leader checks for an incomplete change.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Runs for as long as Raft does.
pub(crate) async fn finish_changes(transfer: LeaderTransfer, change_lock: ChangeLock) {
    let raft = transfer.raft.clone();
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if !is_joint_leader(&raft) && !leads_without_vote(&raft) {
            continue;
        }
        let Ok(_guard) = change_lock.take("completing a change that a previous leader began")
        else {
            continue;
        };
        // It may have completed before the lock was acquired.
        if is_joint_leader(&raft) {
            let no_change = ChangeMembers::AddVoterIds([].into());
            match raft.change_membership(no_change, true).await {
                Ok(_) => tracing::info!("completed a pending membership change"),
                Err(error) => {
                    tracing::info!(error = %ErrorChain(&error), "failed to complete a pending membership change");
                }
            }
        }
        if leads_without_vote(&raft)
            && let Err(error) = transfer.transfer_to(None).await
        {
            tracing::debug!(error = %ErrorChain(&error), "failed to transfer leadership to the new voters");
        }
    }
}

fn leads_without_vote(raft: &RaftNode) -> bool {
    let server = raft.server_metrics();
    let server = server.borrow_watched();
    server.state.is_leader() && server.membership_config.voter_ids().all(|id| id != server.id)
}

fn is_joint_leader(raft: &RaftNode) -> bool {
    let server = raft.server_metrics();
    let server = server.borrow_watched();
    let is_joint = server.membership_config.membership().get_joint_config().len() > 1;
    is_joint && server.state.is_leader()
}
