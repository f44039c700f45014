//! Validates membership changes. Pure: no clock, no network.
//!
//! A change must leave a majority that can commit immediately: voters that are connected, and lag
//! so little that they can store the next entry within a heartbeat or two.

use std::collections::{BTreeMap, BTreeSet};

use super::lag::Lag;
use super::{Change, ChangeRefusal};
use crate::NodeId;
use crate::membership::{Membership, regions};

/// The leader's view of another member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemberStatus {
    pub(crate) connected: bool,
    /// `None` until the member has responded.
    pub(crate) lag: Option<Lag>,
    /// The member lacks an entry that is seconds old. On a slow link, even a small lag takes long.
    pub(crate) is_stale: bool,
}

/// The leader's view of the group.
#[derive(Debug, Clone)]
pub(crate) struct GroupView {
    pub(crate) leader: NodeId,
    /// The last membership in the log; never joint.
    pub(crate) membership: Membership,
    /// The highest node id ever used.
    pub(crate) highest: u64,
    pub(crate) statuses: BTreeMap<NodeId, MemberStatus>,
}

/// One step of a validated change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    AddLearner(NodeId, String),
    /// Replaces the voter set; removed voters stay as learners.
    SetVoters(BTreeSet<u64>),
    /// Removes a learner.
    RemoveLearner(NodeId),
    UpdateAddress(NodeId, String),
    /// Leadership must be transferred first.
    TransferLeadership,
}

/// The steps of `change`, in order; none if it was already made.
///
/// # Errors
/// The change is not allowed now. Nothing was changed.
pub(crate) fn steps(view: &GroupView, change: &Change) -> Result<Vec<Step>, ChangeRefusal> {
    let steps = match change {
        Change::AddLearner { node, raft_addr } => view.add_learner(*node, raft_addr),
        Change::Promote { node } => view.promote(*node),
        Change::Demote { node } => view.demote(*node),
        Change::Remove { node } => view.remove(*node),
        Change::Replace { old, with } => view.replace(*old, *with),
        Change::UpdateAddress { node, raft_addr } => view.update_address(*node, raft_addr),
    }?;
    for step in &steps {
        view.assert_safe(step);
    }
    Ok(steps)
}

impl GroupView {
    /// Each kind of change checks these rules itself. A step that breaks one could not be undone.
    fn assert_safe(&self, step: &Step) {
        match step {
            Step::AddLearner(node, _) => assert!(node.0 > self.highest, "node id {node} is reused"),
            Step::SetVoters(voters) => {
                assert!(self.keeps_quorum(voters).is_ok(), "voters {voters:?} have no quorum");
            }
            Step::RemoveLearner(_) | Step::UpdateAddress(..) | Step::TransferLeadership => {}
        }
    }

    pub(super) fn add_learner(&self, node: NodeId, addr: &str) -> Result<Vec<Step>, ChangeRefusal> {
        if let Some(known) = self.membership.get_node(&node.0) {
            if known.raft_addr == addr {
                return Ok(Vec::new());
            }
            let at = known.raft_addr.clone();
            return Err(ChangeRefusal::IsMember { node, at });
        }
        if node.0 <= self.highest {
            return Err(ChangeRefusal::IdUsed { node, free: NodeId(self.highest + 1) });
        }
        // A replacement may have the address of a member that is down.
        let is_up =
            |id| id == self.leader || self.statuses.get(&id).is_some_and(|status| status.connected);
        self.address_is_free(addr, is_up)?;
        Ok(vec![Step::AddLearner(node, addr.to_owned())])
    }

    fn promote(&self, node: NodeId) -> Result<Vec<Step>, ChangeRefusal> {
        self.known(node)?;
        let mut voters = self.voters();
        if !voters.insert(node.0) {
            return Ok(Vec::new());
        }
        self.can_vote(node)?;
        self.keeps_quorum(&voters)?;
        Ok(vec![Step::SetVoters(voters)])
    }

    fn demote(&self, node: NodeId) -> Result<Vec<Step>, ChangeRefusal> {
        self.known(node)?;
        let mut voters = self.voters();
        if !voters.remove(&node.0) {
            return Ok(Vec::new());
        }
        if voters.is_empty() {
            return Err(ChangeRefusal::LastVoter { node });
        }
        self.keeps_quorum(&voters)?;
        if node == self.leader {
            return Ok(vec![Step::TransferLeadership]);
        }
        Ok(vec![Step::SetVoters(voters)])
    }

    fn remove(&self, node: NodeId) -> Result<Vec<Step>, ChangeRefusal> {
        if self.is_removed(node) {
            return Ok(Vec::new());
        }
        let mut steps = self.demote(node)?;
        if steps != [Step::TransferLeadership] {
            steps.push(Step::RemoveLearner(node));
        }
        Ok(steps)
    }

    fn replace(&self, old: NodeId, with: NodeId) -> Result<Vec<Step>, ChangeRefusal> {
        if old == with {
            return Err(ChangeRefusal::ReplacedByItself { node: old });
        }
        self.known(with)?;
        let before = self.voters();
        if self.is_removed(old) {
            // An earlier attempt may have stopped before the promotion.
            return self.promote(with);
        }
        self.known(old)?;
        let was_voter = before.contains(&old.0);
        let mut voters = before.clone();
        voters.remove(&old.0);
        if was_voter {
            voters.insert(with.0);
        }
        let mut steps = Vec::new();
        if voters != before {
            if !before.contains(&with.0) {
                self.can_vote(with)?;
            }
            self.keeps_quorum(&voters)?;
            if old == self.leader {
                return Ok(vec![Step::TransferLeadership]);
            }
            steps.push(Step::SetVoters(voters));
        }
        steps.push(Step::RemoveLearner(old));
        Ok(steps)
    }

    fn update_address(&self, node: NodeId, addr: &str) -> Result<Vec<Step>, ChangeRefusal> {
        self.known(node)?;
        let now = self.membership.get_node(&node.0).map(|known| known.raft_addr.as_str());
        if now == Some(addr) {
            return Ok(Vec::new());
        }
        self.address_is_free(addr, |id| id != node)?;
        Ok(vec![Step::UpdateAddress(node, addr.to_owned())])
    }

    fn voters(&self) -> BTreeSet<u64> {
        self.membership.voter_ids().collect()
    }

    /// Whether the node is a former member.
    fn is_removed(&self, node: NodeId) -> bool {
        node.0 <= self.highest && self.membership.get_node(&node.0).is_none()
    }

    pub(super) fn known(&self, node: NodeId) -> Result<(), ChangeRefusal> {
        if self.membership.get_node(&node.0).is_some() {
            return Ok(());
        }
        let members = self.membership.nodes().map(|(id, _)| NodeId(*id)).collect();
        Err(ChangeRefusal::NotMember { node, members })
    }

    fn address_is_free(
        &self,
        addr: &str,
        counts: impl Fn(NodeId) -> bool,
    ) -> Result<(), ChangeRefusal> {
        let holder = self
            .membership
            .nodes()
            .find(|(id, known)| counts(NodeId(**id)) && known.raft_addr == addr);
        match holder {
            None => Ok(()),
            Some((id, _)) => {
                Err(ChangeRefusal::AddressTaken { addr: addr.to_owned(), by: NodeId(*id) })
            }
        }
    }

    /// Checks that a learner is ready to vote.
    pub(super) fn can_vote(&self, node: NodeId) -> Result<(), ChangeRefusal> {
        if regions::standbys(&self.membership).contains(&node) {
            let reason = format!("node {node} is a standby; use switchToStandby or promoteStandby");
            return Err(ChangeRefusal::Consensus { reason });
        }
        match self.statuses.get(&node) {
            Some(MemberStatus { connected: true, lag: Some(lag), is_stale: false })
                if lag.is_small() =>
            {
                Ok(())
            }
            Some(MemberStatus { connected: true, lag: Some(lag), .. }) => {
                Err(ChangeRefusal::Lags { node, lag: *lag })
            }
            Some(_) | None => Err(ChangeRefusal::NotConnected { node }),
        }
    }

    /// Checks that a majority of `voters` can commit immediately.
    fn keeps_quorum(&self, voters: &BTreeSet<u64>) -> Result<(), ChangeRefusal> {
        let fit = |id: &u64| NodeId(*id) == self.leader || self.can_vote(NodeId(*id)).is_ok();
        let (fit, unfit): (Vec<u64>, Vec<u64>) = voters.iter().copied().partition(fit);
        let needed = voters.len() / 2 + 1;
        if fit.len() >= needed {
            return Ok(());
        }
        let unfit = unfit.into_iter().map(NodeId).collect();
        Err(ChangeRefusal::NoQuorum { voters: voters.len(), needed, fit: fit.len(), unfit })
    }
}

/// Describes how many more failures the group tolerates. `others` are the voters except the leader,
/// each with its status if known.
pub(crate) fn survives(others: &[(NodeId, Option<MemberStatus>)]) -> String {
    let voters = others.len() + 1;
    let unavailable = others.iter().filter_map(|(node, status)| match status {
        Some(MemberStatus { connected: true, lag: Some(lag), is_stale: false })
            if lag.is_small() =>
        {
            None
        }
        Some(MemberStatus { connected: true, .. }) => Some(format!(", node {node} is behind")),
        Some(_) | None => Some(format!(", node {node} is not connected")),
    });
    let unavailable: Vec<String> = unavailable.collect();
    let tolerance = match (voters, (others.len() / 2).checked_sub(unavailable.len())) {
        (1, _) => {
            return "1 voter: the group stops when it fails, and its disk is the only guaranteed copy"
                .to_owned();
        }
        (_, None) => "no majority is connected and caught up".to_owned(),
        (2, _) => "the group stops when either of them fails; add a third".to_owned(),
        (_, Some(0)) => "the group stops at the next failure".to_owned(),
        (_, Some(1)) => "the group tolerates one failure".to_owned(),
        (_, Some(failures)) => format!("the group tolerates {failures} failures"),
    };
    format!("{voters} voters{}: {tolerance}", unavailable.concat())
}

#[cfg(test)]
#[path = "rules_test.rs"]
mod tests;
