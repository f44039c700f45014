//! The leader's membership changes that concern standbys: adding one, and the planned switch.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use openraft::ChangeMembers;
use tokio::time::timeout;

use super::changer::Changer;
use super::rules::GroupView;
use super::{ChangeError, ChangeRefusal};
use crate::NodeId;
use crate::membership::{Node, regions};

/// The most standbys of one broker group.
const MAX_STANDBYS: usize = 5;
const PING_TIMEOUT: Duration = Duration::from_secs(1);

fn refused(reason: String) -> ChangeError {
    ChangeRefusal::Consensus { reason }.into()
}

impl Changer {
    /// Adds a standby, under the id `wanted` if that is free. A node at the address of a member
    /// takes that member's place instead.
    pub(super) async fn add_standby(
        &self,
        node: Node,
        wanted: NodeId,
    ) -> Result<NodeId, ChangeError> {
        let view = self.view()?;
        let is_new = view.membership.nodes().all(|(_, known)| known.raft_addr != node.raft_addr);
        if is_new && regions::standbys(&view.membership).len() >= MAX_STANDBYS {
            return Err(refused(format!(
                "the limit of {MAX_STANDBYS} standbys is reached; remove one with mqadmin removePeer"
            )));
        }
        self.add_before_start(node, wanted, regions::active(&view.membership).other()).await
    }

    /// Makes the members in the region of `caller` the voters, and transfers leadership there.
    /// Returns the new leader. If it is interrupted, [`super::finish`] completes it.
    pub(crate) async fn switch_region(
        &self,
        caller: NodeId,
        dry_run: bool,
    ) -> Result<NodeId, ChangeError> {
        let description = format!("switch to the region of node {caller}");
        let _guard = self.change_lock.take(&description)?;
        let view = self.view()?;
        view.known(caller)?;
        if regions::standbys(&view.membership).contains(&caller) {
            let voters = voters_after_switch(&self.after_pings(view).await)?;
            if dry_run {
                return Ok(self.local.node);
            }
            tracing::warn!(?voters, "planned switch: the standbys become the voters");
            self.write(ChangeMembers::ReplaceAllVoters(voters), &description).await?;
        } else if dry_run || view.membership.voter_ids().any(|id| id == view.leader.0) {
            return Ok(self.local.node);
        }
        self.transfer.transfer_to(None).await.map_err(ChangeError::NotHandedOver)
    }

    /// A standby that failed a moment ago still looks connected, and a switch without a majority
    /// would stop the group. The pings use the open connections, since new ones take long.
    async fn after_pings(&self, mut view: GroupView) -> GroupView {
        let pings = view.statuses.iter_mut().map(async |(node, status)| {
            status.connected &= match self.links.latest(*node) {
                Some(link) => timeout(PING_TIMEOUT, link.ping()).await == Ok(true),
                None => false,
            };
        });
        join_all(pings).await;
        view
    }
}

/// The standbys, if a majority of them can commit at once.
fn voters_after_switch(view: &GroupView) -> Result<BTreeSet<u64>, ChangeError> {
    let standbys = regions::standbys(&view.membership);
    // The way back would make it a voter.
    let mut learners = view.membership.non_write_voter_ids();
    if let Some(learner) = learners.find(|id| !standbys.contains(&NodeId(*id))) {
        return Err(refused(format!("node {learner} is a learner; promote or remove it first")));
    }
    // The limits on a voter's lag do not apply: a busy link to a far region always exceeds them.
    let is_fit = |node: &NodeId| {
        view.statuses
            .get(node)
            .is_some_and(|status| status.connected && status.lag.is_some() && !status.is_stale)
    };
    let (fit, unfit): (Vec<NodeId>, Vec<NodeId>) = standbys.iter().copied().partition(is_fit);
    let needed = standbys.len() / 2 + 1;
    if fit.len() < needed {
        let voters = standbys.len();
        return Err(ChangeRefusal::NoQuorum { voters, needed, fit: fit.len(), unfit }.into());
    }
    Ok(standbys.iter().map(|node| node.0).collect())
}
