//! Executes membership changes on the leader.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::lock::ChangeLock;
use super::progress::ProgressTracker;
use super::rules::{GroupView, MemberStatus, Step, steps, survives};
use super::{Change, ChangeError, ChangeOutcome, ChangeRefusal};
use crate::bootstrap::decision::DataState;
use crate::consensus::machine::RaftNode;
use crate::leadership::transfer::LeaderTransfer;
use crate::membership::{self, Membership, Node, regions};
use crate::network::auth::Credentials;
use crate::network::hello::hello;
use crate::network::links::Links;
use crate::network::presence::Presence;
use crate::replica::local::{self, LocalNode};
use crate::{GroupId, NodeId};

/// Timeout of the `Hello` RPC to a node that is being added or has a new address.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for the status of every member.
const STATUS_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeout of a member's liveness probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(25);

/// Executes membership changes on the leader.
#[derive(Clone)]
pub(crate) struct Changer {
    pub(crate) raft: RaftNode,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) links: Arc<Links>,
    pub(crate) credentials: Credentials,
    pub(crate) presence: Arc<Presence>,
    pub(crate) tracker: ProgressTracker,
    pub(crate) transfer: LeaderTransfer,
    pub(crate) change_lock: ChangeLock,
}

impl Changer {
    /// Executes a change. After `deadline` it continues in the background.
    pub(crate) async fn execute(
        self,
        change: Change,
        deadline: Instant,
    ) -> Result<ChangeOutcome, ChangeError> {
        let guard = self.change_lock.take(&change.to_string())?;
        let text = change.to_string();

        // The task owns the lock, so a change that outlasts the deadline still excludes the next.
        let task = tokio::spawn(async move {
            let result = self.execute_locked(&change).await;
            drop(guard);
            result
        });

        match timeout_at(deadline, task).await {
            Ok(Ok(result)) => result,
            // The task panicked or was aborted: the node is stopping.
            Ok(Err(_)) => Err(ChangeError::Stopped),
            Err(_elapsed) => Err(ChangeError::Unfinished(text)),
        }
    }

    async fn execute_locked(&self, change: &Change) -> Result<ChangeOutcome, ChangeError> {
        let steps = self.allowed_steps(change).await?;
        if !steps.is_empty() {
            tracing::info!(%change, "changing the membership");
        }
        for step in steps {
            self.take_step(step, change).await?;
        }

        let membership = self.membership();
        let members = membership::members(&membership);
        self.tracker.refresh(false);
        let survives = self.tolerance(membership.voter_ids());
        tracing::info!(%change, %survives, "membership change completed");
        Ok(ChangeOutcome { members, survives })
    }

    fn membership(&self) -> Membership {
        self.raft.server_metrics().borrow_watched().membership_config.membership().clone()
    }

    /// How many more failures these voters tolerate, as of the tracker's last refresh.
    pub(super) fn tolerance(&self, voters: impl Iterator<Item = u64>) -> String {
        let statuses = self.tracker.tracks.statuses(&self.presence);
        let others = voters.map(NodeId).filter(|node| *node != self.local.node);
        survives(&others.map(|node| (node, statuses.get(&node).copied())).collect::<Vec<_>>())
    }

    /// Retries briefly, because a newly elected leader may not have heard from every member yet.
    async fn allowed_steps(&self, change: &Change) -> Result<Vec<Step>, ChangeError> {
        let deadline = Instant::now() + STATUS_TIMEOUT;
        loop {
            let error = match self.plan(change).await {
                Ok(steps) => return Ok(steps),
                Err(error) => error,
            };
            if !is_transient(&error) || Instant::now() >= deadline {
                return Err(error);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// The steps of a change, if it is allowed right now.
    async fn plan(&self, change: &Change) -> Result<Vec<Step>, ChangeError> {
        let view = self.view()?;
        let first = steps(&view, change)?;
        // A node that failed a second ago still looks connected, and a started change cannot be
        // undone. So the members are probed first.
        if first.iter().any(|step| matches!(step, Step::SetVoters(_))) {
            let statuses = self.probe_members(&view).await;
            return Ok(steps(&GroupView { statuses, ..view }, change)?);
        }
        Ok(first)
    }

    /// Probes the other members. One that does not respond, or has restarted without its data,
    /// counts as not connected.
    async fn probe_members(&self, view: &GroupView) -> BTreeMap<NodeId, MemberStatus> {
        let probes = view.statuses.iter().map(async |(node, status)| {
            let addr = view.membership.get_node(&node.0).map(|known| known.raft_addr.as_str());
            let reply = self.probe(*node, addr.unwrap_or_default(), ExpectedRole::QuorumMember);
            let responds = matches!(timeout(PROBE_TIMEOUT, reply).await, Ok(Ok(_)));
            (*node, MemberStatus { connected: status.connected && responds, ..*status })
        });
        join_all(probes).await.into_iter().collect()
    }

    /// The leader's view of the group; an error if this node is not the leader or a change is
    /// pending.
    pub(super) fn view(&self) -> Result<GroupView, ChangeError> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let stored = &metrics.membership_config;
        if metrics.current_leader != Some(self.local.node.0) || metrics.replication.is_none() {
            return Err(ChangeError::NotLeader);
        }

        // Raft allows one change at a time: the last one must be committed, and not joint.
        let membership = stored.membership().clone();
        let is_joint = membership.get_joint_config().len() > 1;
        if is_joint || metrics.committed_membership_config.log_id() != stored.log_id() {
            return Err(ChangeError::Busy("an earlier change is being completed".into()));
        }

        let highest = self.local.applied_members.highest().max(membership::highest_of(&membership));
        self.tracker.refresh(false);
        let statuses = self.tracker.tracks.statuses(&self.presence);
        Ok(GroupView { leader: self.local.node, membership, highest, statuses })
    }

    async fn take_step(&self, step: Step, change: &Change) -> Result<(), ChangeError> {
        match step {
            Step::TransferLeadership => {
                let transferred = self.transfer.transfer_to(None).await;
                transferred.map_err(ChangeError::NotHandedOver)?;
                // The new leader executes the remaining steps.
                Err(ChangeError::NotLeader)
            }
            Step::AddLearner(node, raft_addr) => {
                let client_addr = self.probe(node, &raft_addr, ExpectedRole::Joining).await?;
                let members = self.membership();
                let region = regions::active(&members);
                let added =
                    regions::new_member(&members, Node::new(raft_addr, client_addr), region);
                self.write(ChangeMembers::AddNodes([(node.0, added)].into()), change).await
            }
            Step::UpdateAddress(node, raft_addr) => {
                let client_addr = self.probe(node, &raft_addr, ExpectedRole::Member).await?;
                let known = self.membership().get_node(&node.0).cloned().unwrap_or_default();
                let moved = Node { raft_addr, client_addr, ..known };
                self.write(ChangeMembers::SetNodes([(node.0, moved)].into()), change).await
            }
            Step::SetVoters(voters) => {
                self.write(ChangeMembers::ReplaceAllVoters(voters), change).await
            }
            Step::RemoveLearner(node) => {
                let mut members = vec![ChangeMembers::RemoveNodes([node.0].into())];
                if self.local.sends().is_some() {
                    let staying = regions::without(&self.membership(), &[node].into());
                    members.push(ChangeMembers::SetNodes(staying));
                }
                self.write(ChangeMembers::Batch(members), change).await
            }
        }
    }

    pub(super) async fn write(
        &self,
        members: ChangeMembers<u64, Node>,
        change: &(dyn Display + Sync),
    ) -> Result<(), ChangeError> {
        // A removed voter stays as a learner, so that an interruption loses no member.
        match self.raft.change_membership(members, true).await {
            Ok(_) => Ok(()),
            Err(RaftError::Fatal(_)) => Err(ChangeError::Stopped),
            Err(RaftError::APIError(error)) => Err(match error {
                // Possibly between the two phases of joint consensus.
                ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_) => {
                    ChangeError::Unfinished(change.to_string())
                }
                ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)) => {
                    ChangeError::Busy("an earlier change is being completed".into())
                }
                error => ChangeRefusal::Consensus { reason: error.to_string() }.into(),
            }),
        }
    }

    /// Verifies the identity of the node at `addr`, and returns its client address.
    pub(super) async fn probe(
        &self,
        node: NodeId,
        addr: &str,
        role: ExpectedRole,
    ) -> Result<String, ChangeRefusal> {
        let not_there =
            |reason: String| ChangeRefusal::NotThere { node, addr: addr.to_owned(), reason };
        let link = self.links.to_address(addr);
        link.resolve().await;
        let reply = timeout(HELLO_TIMEOUT, hello(&link, &self.local, &self.credentials)).await;
        let from = match reply {
            Ok(Ok(reply)) => reply.from,
            Ok(Err(status)) => return Err(not_there(status.message().to_owned())),
            Err(_) => return Err(not_there("no response".into())),
        };
        let info =
            local::peer_info(&from).ok_or_else(|| not_there("a malformed response".into()))?;
        if info.node != node {
            return Err(not_there(format!("it is node {}", info.node)));
        }
        let fits = role.allows(info.data_state, self.local.group.get().copied());
        if !fits || info.broker_name != self.local.broker_name {
            return Err(not_there(match role {
                ExpectedRole::Joining => {
                    "it does not wait to be added to this group; start it with \
                                   --join and an empty data directory"
                        .to_owned()
                }
                ExpectedRole::Member | ExpectedRole::QuorumMember => {
                    "it does not hold the data of this group".to_owned()
                }
            }));
        }
        Ok(from.client_addr)
    }
}

/// Whether a change that failed with `error` may be allowed a moment later.
fn is_transient(error: &ChangeError) -> bool {
    match error {
        ChangeError::Busy(_)
        | ChangeError::Refused(
            ChangeRefusal::NoQuorum { .. } | ChangeRefusal::NotConnected { .. },
        ) => true,
        ChangeError::Refused(ChangeRefusal::Lags { lag, .. }) => lag.is_small(),
        _ => false,
    }
}

/// The role that a probed node is expected to have.
#[derive(Debug, Clone, Copy)]
pub(super) enum ExpectedRole {
    /// A node to be added.
    Joining,
    /// An existing member.
    Member,
    /// A member whose log counts towards the majority.
    QuorumMember,
}

impl ExpectedRole {
    /// Whether a node with this role in the group `ours` may have this data state.
    fn allows(self, data_state: DataState, ours: Option<GroupId>) -> bool {
        match (self, data_state) {
            (Self::QuorumMember, DataState::Adopted(_)) | (_, DataState::Empty) => false,
            // A joining node may have data: the entry that added it was lost with its leader.
            (_, DataState::Adopted(group) | DataState::Formed(group)) => Some(group) == ours,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_lost_its_data_does_not_count_and_who_has_some_can_be_added() {
        let ours = GroupId(1);
        let other = GroupId(2);
        let may = |role: ExpectedRole, data_state| role.allows(data_state, Some(ours));
        assert!(may(ExpectedRole::QuorumMember, DataState::Formed(ours)));
        assert!(!may(ExpectedRole::QuorumMember, DataState::Adopted(ours)));
        assert!(may(ExpectedRole::Joining, DataState::Adopted(ours)));
        assert!(may(ExpectedRole::Joining, DataState::Formed(ours)));
        for role in [ExpectedRole::Joining, ExpectedRole::Member, ExpectedRole::QuorumMember] {
            assert!(!may(role, DataState::Empty));
            assert!(!may(role, DataState::Formed(other)));
        }
    }
}
