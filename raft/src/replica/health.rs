//! Whether this node is in contact with a quorum, and which peers are down.
//!
//! openraft keeps naming a leader that has lost its quorum or died, until another one is elected.
//! Here a leader counts only while a quorum acknowledges it, which it reports to its followers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::local::LocalNode;
use crate::consensus::machine::RaftNode;
use crate::network::presence::Presence;
use crate::{NodeId, Role, membership};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A quorum or a peer is reported missing after this time, so that elections and restarts are not.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// The group's health as one node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Health {
    /// This node is not in contact with a leader that a quorum acknowledges.
    pub quorum_lost: bool,
    /// Members that this node cannot reach.
    pub down: BTreeSet<NodeId>,
}

/// Whether a quorum has acknowledged `leader`, which is this node, within `max_age`.
pub(crate) fn is_acknowledged(raft: &RaftNode, leader: NodeId, max_age: Duration) -> bool {
    let config = raft.server_metrics().borrow_watched().membership_config.clone();
    let acked = raft.data_metrics().borrow_watched().last_quorum_acked;
    membership::is_quorum(config.membership(), &BTreeSet::from([leader.0]))
        || acked.is_some_and(|at| at.into_inner().elapsed() <= max_age)
}

/// Publishes [`Health`] and logs its changes.
pub(crate) struct HealthMonitor {
    pub(crate) raft: RaftNode,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) presence: Arc<Presence>,
    pub(crate) role: watch::Receiver<Role>,
    pub(crate) health: watch::Sender<Health>,
    /// How long a quorum's acknowledgement stays valid.
    pub(crate) max_ack_age: Duration,
}

impl HealthMonitor {
    pub(crate) async fn run(mut self) {
        let mut last_contact = Instant::now();
        let mut last_term = None;
        let mut last_seen = BTreeMap::new();
        loop {
            let role = *self.role.borrow_and_update();
            let leads =
                role.is_leader() && is_acknowledged(&self.raft, self.local.node, self.max_ack_age);
            self.local.set_leads_quorum(leads);
            // Winning an election takes a quorum too.
            let elected = role.leader.is_some() && last_term.replace(role.term) != Some(role.term);
            if leads || elected || role.leader.is_some_and(|id| self.presence.leads_quorum(id)) {
                last_contact = Instant::now();
            }
            let down = self.down(&mut last_seen);
            if self.local.applied_members.get().nodes.is_empty() {
                last_contact = Instant::now();
            }
            self.publish(&Health { quorum_lost: last_contact.elapsed() > GRACE_PERIOD, down });
            if let Ok(Err(_closed)) = timeout(CHECK_INTERVAL, self.role.changed()).await {
                return;
            }
        }
    }

    fn down(&self, last_seen: &mut BTreeMap<NodeId, Instant>) -> BTreeSet<NodeId> {
        let config = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let peers = config.nodes().map(|(id, _)| NodeId(*id)).filter(|id| *id != self.local.node);
        *last_seen = peers
            .map(|id| match last_seen.get(&id) {
                Some(at) if !self.presence.is_alive(id) => (id, *at),
                _ => (id, Instant::now()),
            })
            .collect();
        last_seen.iter().filter(|(_, at)| at.elapsed() > GRACE_PERIOD).map(|(id, _)| *id).collect()
    }

    fn publish(&self, health: &Health) {
        if *self.health.borrow() == *health {
            return;
        }
        let before = self.health.send_replace(health.clone());
        for peer in health.down.difference(&before.down) {
            tracing::warn!(%peer, "peer is down");
        }
        for peer in before.down.difference(&health.down).filter(|id| self.presence.is_alive(**id)) {
            tracing::info!(%peer, "peer is up again");
        }
        match (before.quorum_lost, health.quorum_lost) {
            (false, true) => tracing::warn!("no contact with a quorum; see mqadmin raftStatus"),
            (true, false) => tracing::info!("in contact with a quorum again"),
            _ => {}
        }
    }
}
