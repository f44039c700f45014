//! Replaces a member whose address an empty node has taken over.
//!
//! The successor is committed as a learner before it learns its id, so no id is given to two
//! processes. Two members then share an address, from which any later leader can tell what is left
//! to do.

use std::time::Duration;

use openraft::ChangeMembers;
use proto::ErrorChain;
use tokio::time::{Instant, sleep};

use super::changer::{Changer, ExpectedRole};
use super::{Change, ChangeError};
use crate::NodeId;
use crate::membership::{Node, Region, regions};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// After this time a replacement continues in the background.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

impl Changer {
    /// Adds a learner with a new id at the address of a member that is down.
    pub(super) async fn add_successor(&self, successor: Node) -> Result<NodeId, ChangeError> {
        let region = regions::active(&self.view()?.membership);
        self.add_before_start(successor, NodeId::UNASSIGNED, region).await
    }

    /// Adds a learner that has not opened its port, under the id `wanted` if that is free. It is in
    /// `region`, unless it takes over the address of a member.
    pub(super) async fn add_before_start(
        &self,
        learner: Node,
        wanted: NodeId,
        region: Region,
    ) -> Result<NodeId, ChangeError> {
        let raft_addr = learner.raft_addr.clone();
        let _guard = self.change_lock.take(&format!("add a node at {raft_addr}"))?;
        let view = self.view()?;
        let node = wanted.max(NodeId(view.highest + 1));
        let learner = regions::new_member(&view.membership, learner, region);
        let is_standby = learner.region != regions::active(&view.membership);
        view.add_learner(node, &raft_addr)?;
        // Earlier attempts must not accumulate while a node fails at every start.
        let abandoned = view.membership.non_write_voter_ids().filter(|id| {
            view.membership.get_node(id).is_some_and(|known| known.raft_addr == raft_addr)
        });
        let members = ChangeMembers::Batch(vec![
            ChangeMembers::RemoveNodes(abandoned.collect()),
            ChangeMembers::AddNodes([(node.0, learner)].into()),
        ]);
        if view.membership.nodes().any(|(_, known)| known.raft_addr == raft_addr) {
            tracing::warn!(%node, %raft_addr, "a member lost its data; adding its replacement");
        } else if is_standby {
            tracing::info!(%node, %raft_addr, "adding a standby");
        } else {
            tracing::warn!(%node, %raft_addr, "adding a learner: its address is in the active region");
        }
        self.write(members, &Change::AddLearner { node, raft_addr }).await?;
        Ok(node)
    }

    /// Of two members at one address, lets the one that responds there replace the other. Runs for
    /// as long as Raft does.
    pub(crate) async fn finish_replacements(self) {
        let mut last_error = None;
        loop {
            sleep(CHECK_INTERVAL).await;
            let Some(change) = self.next_replacement().await else { continue };
            let deadline = Instant::now() + CHANGE_TIMEOUT;
            let error = self.clone().execute(change.clone(), deadline).await.err();
            if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                tracing::info!(%change, error = %ErrorChain(&error), "replacement postponed");
            }
            last_error = error;
        }
    }

    async fn next_replacement(&self) -> Option<Change> {
        if !self.local.auto_replaces() {
            return None;
        }
        let view = self.view().ok()?;
        let members = self.local.members().borrow().clone();
        for (&with, addr) in &members {
            let other = members.iter().find(|(id, at)| **id != with && *at == addr);
            let Some((&old, _)) = other else { continue };
            if with == view.leader
                || (view.can_vote(with).is_ok()
                    && self.probe(with, addr, ExpectedRole::QuorumMember).await.is_ok())
            {
                return Some(Change::Replace { old, with });
            }
        }
        None
    }
}
