//! Executes membership changes on the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::progress::Tracker;
use super::rules::{Scene, Standing, Step, steps, survives};
use super::turn::Turn;
use super::{Change, ChangeError, ChangeOutcome, ChangeRefusal};
use crate::bootstrap::decision::Holding;
use crate::local::{self, Local};
use crate::membership::{self, Node};
use crate::network::auth::Credentials;
use crate::network::hello::hello;
use crate::network::links::Links;
use crate::network::presence::Presence;
use crate::network::server::RaftNode;
use crate::transfer::Transfer;
use crate::{GroupId, NodeId};

/// Timeout of the `Hello` RPC to a node that is being added or has a new address.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for the status of every member.
const HEARING: Duration = Duration::from_millis(1500);
/// Timeout of a member's liveness probe.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
const LOOK_AGAIN: Duration = Duration::from_millis(25);

/// Executes membership changes on the leader.
#[derive(Clone)]
pub(crate) struct Changer {
    pub(crate) raft: RaftNode,
    pub(crate) local: Arc<Local>,
    pub(crate) links: Arc<Links>,
    pub(crate) credentials: Credentials,
    pub(crate) presence: Arc<Presence>,
    pub(crate) tracker: Tracker,
    pub(crate) transfer: Transfer,
    pub(crate) turn: Turn,
}

impl Changer {
    /// Executes a change. After `deadline` it continues in the background.
    pub(crate) async fn make(
        self,
        change: Change,
        deadline: Instant,
    ) -> Result<ChangeOutcome, ChangeError> {
        let guard = self.turn.take(&change.to_string())?;
        let text = change.to_string();
        let making = tokio::spawn(async move {
            let made = self.make_alone(&change).await;
            drop(guard);
            made
        });
        match timeout_at(deadline, making).await {
            Ok(Ok(made)) => made,
            // The task panicked or was aborted: the node is stopping.
            Ok(Err(_)) => Err(ChangeError::Stopped),
            Err(_elapsed) => Err(ChangeError::Unfinished(text)),
        }
    }

    async fn make_alone(&self, change: &Change) -> Result<ChangeOutcome, ChangeError> {
        let steps = self.allowed_steps(change).await?;
        if !steps.is_empty() {
            tracing::info!(%change, "changing the membership");
        }
        for step in steps {
            self.take_step(step, change).await?;
        }
        let membership = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let membership = membership.membership();
        let members = membership::members(membership);
        self.tracker.look(false);
        let survives = self.tolerance(membership.voter_ids());
        tracing::info!(%change, %survives, "membership change completed");
        Ok(ChangeOutcome { members, survives })
    }

    /// How many more failures these voters tolerate, as of the tracker's last refresh.
    pub(super) fn tolerance(&self, voters: impl Iterator<Item = u64>) -> String {
        let standing = self.tracker.tracks.standing(&self.presence);
        let others = voters.map(NodeId).filter(|node| *node != self.local.node);
        survives(&others.map(|node| (node, standing.get(&node).copied())).collect::<Vec<_>>())
    }

    /// Retries briefly, because a newly elected leader may not have heard from every member yet.
    async fn allowed_steps(&self, change: &Change) -> Result<Vec<Step>, ChangeError> {
        let patience = Instant::now() + HEARING;
        loop {
            let error = match self.look(change).await {
                Ok(steps) => return Ok(steps),
                Err(error) => error,
            };
            let may_pass = matches!(
                &error,
                ChangeError::Busy(_)
                    | ChangeError::Refused(
                        ChangeRefusal::NoQuorum { .. } | ChangeRefusal::NotConnected { .. }
                    )
            );
            if !may_pass || Instant::now() >= patience {
                return Err(error);
            }
            sleep(LOOK_AGAIN).await;
        }
    }

    /// The steps of a change, if it is allowed right now.
    async fn look(&self, change: &Change) -> Result<Vec<Step>, ChangeError> {
        let scene = self.scene()?;
        let first = steps(&scene, change)?;
        // A node that failed a second ago still looks connected, and a started change cannot be
        // undone. So the members are probed first.
        if first.iter().any(|step| matches!(step, Step::Voters(_))) {
            let standing = self.heard_now(&scene).await;
            return Ok(steps(&Scene { standing, ..scene }, change)?);
        }
        Ok(first)
    }

    /// Probes the other members. One that does not respond, or has restarted without its data,
    /// counts as not connected.
    async fn heard_now(&self, scene: &Scene) -> BTreeMap<NodeId, Standing> {
        let ask = scene.standing.iter().map(async |(node, standing)| {
            let addr = scene.membership.get_node(&node.0).map(|known| known.raft_addr.as_str());
            let greeting = self.greet(*node, addr.unwrap_or_default(), Greeted::Counts);
            let answers = matches!(timeout(ANSWER_TIMEOUT, greeting).await, Ok(Ok(_)));
            (*node, Standing { connected: standing.connected && answers, ..*standing })
        });
        join_all(ask).await.into_iter().collect()
    }

    /// The leader's view of the group; an error if this node is not the leader or a change is
    /// pending.
    fn scene(&self) -> Result<Scene, ChangeError> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let stored = &metrics.membership_config;
        if metrics.current_leader != Some(self.local.node.0) || metrics.replication.is_none() {
            return Err(ChangeError::NotLeader);
        }
        let membership = stored.membership().clone();
        if membership.get_joint_config().len() > 1
            || metrics.committed_membership_config.log_id() != stored.log_id()
        {
            return Err(ChangeError::Busy("an earlier change is being completed".into()));
        }
        let highest = self.local.roster.highest().max(membership::highest_of(&membership));
        self.tracker.look(false);
        let standing = self.tracker.tracks.standing(&self.presence);
        Ok(Scene { leader: self.local.node, membership, highest, standing })
    }

    async fn take_step(&self, step: Step, change: &Change) -> Result<(), ChangeError> {
        match step {
            Step::HandOver => {
                let handed_over = self.transfer.hand_over(None).await;
                handed_over.map_err(ChangeError::NotHandedOver)?;
                // The new leader executes the remaining steps.
                Err(ChangeError::NotLeader)
            }
            Step::AddLearner(node, raft_addr) => {
                let client_addr = self.greet(node, &raft_addr, Greeted::Waits).await?;
                let nodes = BTreeMap::from([(node.0, Node { raft_addr, client_addr })]);
                self.write(ChangeMembers::AddNodes(nodes), change).await
            }
            Step::Readdress(node, raft_addr) => {
                let client_addr = self.greet(node, &raft_addr, Greeted::IsMember).await?;
                let nodes = BTreeMap::from([(node.0, Node { raft_addr, client_addr })]);
                self.write(ChangeMembers::SetNodes(nodes), change).await
            }
            Step::Voters(voters) => {
                self.write(ChangeMembers::ReplaceAllVoters(voters), change).await
            }
            Step::Forget(node) => {
                self.write(ChangeMembers::RemoveNodes([node.0].into()), change).await
            }
        }
    }

    async fn write(
        &self,
        members: ChangeMembers<u64, Node>,
        change: &Change,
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
    async fn greet(
        &self,
        node: NodeId,
        addr: &str,
        as_what: Greeted,
    ) -> Result<String, ChangeRefusal> {
        let not_there =
            |reason: String| ChangeRefusal::NotThere { node, addr: addr.to_owned(), reason };
        let link = self.links.anybody(addr);
        let greeting = timeout(HELLO_TIMEOUT, hello(&link, &self.local, &self.credentials)).await;
        let from = match greeting {
            Ok(Ok(greeting)) => greeting.from,
            Ok(Err(status)) => return Err(not_there(status.message().to_owned())),
            Err(_) => return Err(not_there("no answer".into())),
        };
        let answer = local::answer(&from).ok_or_else(|| not_there("a malformed answer".into()))?;
        if answer.node != node {
            return Err(not_there(format!("it is node {}", answer.node)));
        }
        let fits = as_what.may_hold(answer.holding, self.local.group.get().copied());
        if !fits || answer.broker_name != self.local.broker_name {
            return Err(not_there(match as_what {
                Greeted::Waits => "it does not wait to be added to this group; start it with \
                                   --join and an empty data directory"
                    .to_owned(),
                Greeted::IsMember | Greeted::Counts => {
                    "it does not hold the data of this group".to_owned()
                }
            }));
        }
        Ok(from.client_addr)
    }
}

/// The role that a probed node is expected to have.
#[derive(Debug, Clone, Copy)]
enum Greeted {
    /// A node to be added.
    Waits,
    /// An existing member.
    IsMember,
    /// A member whose log counts towards the majority.
    Counts,
}

impl Greeted {
    /// Whether a node with this role in the group `ours` may have this data state.
    fn may_hold(self, holding: Holding, ours: Option<GroupId>) -> bool {
        match (self, holding) {
            (Self::Counts, Holding::Adopted(_)) | (_, Holding::Nothing) => false,
            // A joining node may have data: the entry that added it was lost with its leader.
            (_, Holding::Adopted(group) | Holding::Formed(group)) => Some(group) == ours,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_lost_its_data_does_not_count_and_who_has_some_can_be_added() {
        let (ours, other) = (GroupId(1), GroupId(2));
        let may = |greeted: Greeted, holding| greeted.may_hold(holding, Some(ours));
        assert!(may(Greeted::Counts, Holding::Formed(ours)));
        assert!(!may(Greeted::Counts, Holding::Adopted(ours)));
        assert!(may(Greeted::Waits, Holding::Adopted(ours)));
        assert!(may(Greeted::Waits, Holding::Formed(ours)));
        for greeted in [Greeted::Waits, Greeted::IsMember, Greeted::Counts] {
            assert!(!may(greeted, Holding::Nothing));
            assert!(!may(greeted, Holding::Formed(other)));
        }
    }
}
