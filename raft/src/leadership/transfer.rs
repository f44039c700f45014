//! Leadership transfer.
//!
//! Once a transfer starts the leader accepts no proposals, until its successor leads or another
//! leader is elected. So the target must be able to take over immediately.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::consensus::machine::RaftNode;
use crate::membership::change::lag::LAG_ENTRIES_MAX;
use crate::membership::change::progress::ProgressTracker;
use crate::network::presence::Presence;
use crate::network::round_trips::TOLERANCE;
use crate::{NodeId, Role};

/// Differences in lag up to this many bytes may be only the entries in flight.
const LAG_TOLERANCE: u64 = 1 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why a leadership transfer failed. The group still has a leader, or elects one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error("this node is not the leader")]
    NotLeader,
    #[error("no other voter is connected and caught up")]
    NoTarget,
    #[error("node {0} has no vote in this group")]
    NotVoter(NodeId),
    #[error("node {0} is not connected")]
    NotConnected(NodeId),
    #[error("node {0} lags by {1} entries")]
    Lags(NodeId, u64),
    #[error("node {0} is drained; run mqadmin drain --off first")]
    Drained(NodeId),
    #[error("node {0} did not take over in time")]
    NotTaken(NodeId),
    #[error("the node is stopping")]
    Stopped,
}

/// Transfers this node's leadership.
#[derive(Clone)]
pub(crate) struct LeaderTransfer {
    pub(crate) raft: RaftNode,
    pub(crate) presence: Arc<Presence>,
    pub(crate) tracker: ProgressTracker,
    pub(crate) role: watch::Sender<Role>,
    /// How long the successor may take.
    pub(crate) timeout: Duration,
}

impl LeaderTransfer {
    /// Transfers leadership to `to`, or to the best target; returns the new leader.
    pub(crate) async fn transfer_to(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let mut role = self.role.subscribe();
        let before = *role.borrow();
        if !before.is_leader() {
            return Err(TransferError::NotLeader);
        }
        if let Some(target) = to.filter(|_| to == before.leader) {
            return Ok(target);
        }
        let target = match to {
            Some(target) => self.await_target(target).await.map(|()| target)?,
            None => self.best_target().ok_or(TransferError::NoTarget)?,
        };
        tracing::info!(to = %target, term = before.term.0, "transferring leadership");
        let triggered = self.raft.trigger().transfer_leader(target.0).await;
        triggered.map_err(|_fatal| TransferError::Stopped)?;
        let taken = role.wait_for(|now| now.term > before.term && now.leader.is_some());
        let is_wanted = |node: &NodeId| to.map_or(Some(*node) != before.leader, |to| to == *node);
        match timeout(self.timeout, taken).await {
            Ok(Ok(now)) => now.leader.filter(is_wanted).ok_or(TransferError::NotTaken(target)),
            Ok(Err(_)) => Err(TransferError::Stopped),
            Err(_) => Err(TransferError::NotTaken(target)),
        }
    }

    /// Gives a stale target some time to catch up, while this node still accepts proposals.
    async fn await_target(&self, node: NodeId) -> Result<(), TransferError> {
        let deadline = Instant::now() + self.timeout;
        loop {
            let lag = self.check_target(node)?;
            if !self.is_stale(node) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(TransferError::Lags(node, lag));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(crate) fn is_stale(&self, node: NodeId) -> bool {
        self.tracker.refresh(false);
        self.tracker
            .tracks
            .statuses(&self.presence)
            .get(&node)
            .is_some_and(|status| status.is_stale)
    }

    /// Of the voters that can connect to this node and lag least: a preferred one, or the nearest.
    pub(crate) fn best_target(&self) -> Option<NodeId> {
        let targets = self.targets();
        let preferred = self.presence.preferred();
        self.tracker.refresh(false);
        let statuses = self.tracker.tracks.statuses(&self.presence);
        let bytes = |node| {
            let current = statuses.get(&node).filter(|status| !status.is_stale);
            current.and_then(|status| status.lag).map_or(u64::MAX, |lag| lag.bytes)
        };
        let least = targets.iter().map(|(node, _)| bytes(*node)).min()?;
        let nearest = targets.iter().filter_map(|(node, _)| self.presence.round_trip(*node)).min();
        let rank = |&(node, lag): &(NodeId, u64)| {
            let is_behind = bytes(node) - least > LAG_TOLERANCE;
            let is_far =
                self.presence.round_trip(node) > nearest.map(|nearest| nearest + TOLERANCE);
            (!self.presence.is_watched_by(node), is_behind, !preferred.contains(&node), is_far, lag)
        };
        targets.into_iter().min_by_key(rank).map(|(node, _)| node)
    }

    /// The voters that could take over immediately, and their lag in entries.
    fn targets(&self) -> Vec<(NodeId, u64)> {
        let membership = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let voters = membership.voter_ids().map(NodeId);
        voters.filter_map(|node| Some((node, self.check_target(node).ok()?))).collect()
    }

    /// Checks that a node could take over immediately, and returns its lag in entries.
    pub(crate) fn check_target(&self, node: NodeId) -> Result<u64, TransferError> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref().ok_or(TransferError::NotLeader)?;
        if !metrics.membership_config.voter_ids().any(|id| id == node.0) {
            return Err(TransferError::NotVoter(node));
        }
        if node.0 == metrics.id || !self.presence.is_alive(node) {
            return Err(TransferError::NotConnected(node));
        }
        if self.presence.is_drained(node) {
            return Err(TransferError::Drained(node));
        }
        let stored = matched.get(&node.0).copied().flatten().map_or(0, |matched| matched.index());
        let lag = metrics.last_log_index.unwrap_or(0).saturating_sub(stored);
        if lag > LAG_ENTRIES_MAX {
            return Err(TransferError::Lags(node, lag));
        }
        Ok(lag)
    }
}
