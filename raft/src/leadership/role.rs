//! Derives the role that the application may rely on from openraft's metrics.

use std::sync::Arc;

use commitlog::position::Term;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::watch;

use crate::consensus::machine::RaftNode;
use crate::membership::regions;
use crate::network::presence::Presence;
use crate::proposal::Proposals;
use crate::replica::fatal::FatalError;
use crate::replica::local::LocalNode;
use crate::standby::standing::{Observed, is_member_id};
use crate::{Error, NodeId, ProposeError, Role, RoleKind};

/// The role of a node whose group has not formed.
pub(crate) const UNFORMED: Role = Role { kind: RoleKind::Learner, term: Term(0), leader: None };

/// Publishes the role whenever it changes.
pub(crate) struct RoleMonitor {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) presence: Arc<Presence>,
    pub(crate) raft: RaftNode,
    pub(crate) server_changes: watch::Receiver<()>,
    pub(crate) role: watch::Sender<Role>,
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) failure: FatalError,
    pub(crate) stop: watch::Receiver<bool>,
    /// The term of the last vote whose sync stalled.
    pub(crate) stalled_vote: watch::Receiver<u64>,
}

impl RoleMonitor {
    pub(crate) async fn run(mut self) {
        let mut data = self.raft.data_metrics();
        let mut position = self.local.regions.position();
        loop {
            let (role, catching_up) = self.current_role();
            self.publish(role);
            let alive = tokio::select! {
                changed = self.server_changes.changed() => changed.is_ok(),
                changed = data.changed(), if catching_up => changed.is_ok(),
                changed = self.stalled_vote.changed() => changed.is_ok(),
                changed = position.changed() => changed.is_ok(),
            };
            if !alive {
                break;
            }
        }
        let term = self.role.borrow().term;
        self.publish(Role { kind: RoleKind::Follower, term, leader: None });
        self.report_end();
    }

    /// The role, and whether the node has won but is still applying entries of earlier terms.
    fn current_role(&self) -> (Role, bool) {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let members = server.membership_config.membership().nodes();
        let members = members.map(|(id, node)| (NodeId(*id), node.raft_addr.clone()));
        self.local.set_members(members.collect());
        let term = server.vote.leader_id().term;
        let leader = server.current_leader.filter(|id| is_member_id(*id)).map(NodeId);
        let membership = server.membership_config.membership();
        if let Some(own) = membership.get_node(&self.local.node.0) {
            self.presence.set_other_region(regions::members_in(membership, own.region.other()));
        }
        // Raft reports no membership until it has started.
        if let Some(entry) = server.membership_config.log_id() {
            self.local.regions.observe(&Observed {
                node: self.local.node,
                membership,
                membership_term: **entry.committed_leader_id(),
                vote_term: term,
                leader,
            });
        }
        if self.local.regions.is_fenced() {
            return (Role { kind: RoleKind::Learner, term: Term(term), leader: None }, false);
        }
        // The first entry of its own term follows all entries committed before.
        let applied = self.raft.data_metrics().borrow_watched().last_applied;
        let ready = applied.is_some_and(|applied| **applied.committed_leader_id() == term);
        let won = server.state == ServerState::Leader;
        // openraft reports a newer term only once its vote is synced, which a slow disk delays.
        if won && *self.stalled_vote.borrow() > term {
            return (Role { kind: RoleKind::Follower, term: Term(term), leader: None }, false);
        }
        let kind = match server.state {
            ServerState::Leader if ready && self.local.regions.may_lead() => RoleKind::Leader,
            ServerState::Leader | ServerState::Follower | ServerState::Shutdown => {
                RoleKind::Follower
            }
            ServerState::Candidate => RoleKind::Candidate,
            ServerState::Learner => RoleKind::Learner,
        };
        (Role { kind, term: Term(term), leader }, won && !ready)
    }

    fn publish(&self, role: Role) {
        let before = self.role.send_replace(role);
        if before == role {
            return;
        }
        tracing::info!(
            role = %role.kind,
            term = role.term.0,
            leader = role.leader.map(|leader| leader.0),
            "role"
        );
        if before.is_leader() && !role.is_leader() {
            self.proposals.abort(&ProposeError::NotLeader { leader: None });
        }
    }

    /// Reports that Raft has stopped as a fatal error, unless the node is shutting down.
    fn report_end(&self) {
        if *self.stop.borrow() {
            return;
        }
        let running = self.raft.metrics().borrow_watched().running_state.clone();
        let reason = match running {
            Ok(()) => "it ended without a reason".to_owned(),
            Err(fatal) => fatal.to_string(),
        };
        self.failure.report(Error::Consensus { reason });
    }
}
