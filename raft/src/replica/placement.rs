//! The part of [`Group`] with which an application places its leader.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::timeout;

use super::group::Group;
use crate::network::hello::hello;
use crate::network::round_trips::{TOLERANCE, to_quorum};
use crate::{NodeId, TransferError};

const HELLO_TIMEOUT: Duration = Duration::from_secs(1);

impl<O: Send + 'static> Group<O> {
    /// The round trip to each connected peer, by ascending id.
    pub fn round_trips(&self) -> Vec<(NodeId, Duration)> {
        self.shared().presence.round_trips()
    }

    /// [`Group::transfer_leader`] on an operator's request: until the next election, the new leader
    /// has no [`Group::alternative_leaders`].
    pub async fn pin_leader(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let local = &self.shared().local;
        let term = self.shared().role.borrow().term.0;
        let pinned = if to == Some(local.node) { term } else { term + 1 };
        let before = local.pinned_term.swap(pinned, Ordering::Relaxed);
        let transferred = self.transfer_leader(to).await;
        transferred.inspect_err(|_| local.pinned_term.store(before, Ordering::Relaxed))
    }

    /// The voters that would lead as well as this node: caught up, fit to lead, as near as its
    /// nearest quorum, and preferred if any node is. Empty on a follower, on a pinned leader, and
    /// during a membership change.
    pub async fn alternative_leaders(&self) -> Vec<NodeId> {
        let shared = self.shared();
        let (Some(consensus), Some(group)) = (shared.consensus.get(), self.replication()) else {
            return Vec::new();
        };
        let is_pinned = shared.local.pinned_term.load(Ordering::Relaxed) >= group.term.0;
        if is_pinned || group.change.is_some() {
            return Vec::new();
        }
        let members = consensus.raft.server_metrics().borrow_watched().membership_config.clone();
        let mut peers = self.round_trips();
        let preferred = shared.presence.preferred();
        let near = to_quorum(members.membership(), group.leader, &peers) + TOLERANCE;
        let has_preference = shared.config.preferred_leader || !preferred.is_empty();
        peers.retain(|(node, round_trip)| {
            let progress = group.members.iter().find(|progress| progress.member.node_id == *node);
            *round_trip <= near
                && (!has_preference || preferred.contains(node))
                && progress.is_some_and(|progress| progress.eta == Some(Duration::ZERO))
                && consensus.changer.transfer.check_target(*node).is_ok()
        });
        let fit = peers.into_iter().map(|(node, _)| async move {
            let link = shared.links.latest(node)?;
            let reply = timeout(HELLO_TIMEOUT, hello(&link, &shared.local, &shared.credentials));
            reply.await.ok()?.ok()?.stall.and(Some(node))
        });
        join_all(fit).await.into_iter().flatten().collect()
    }
}
