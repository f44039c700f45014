//! The operator's membership changes.

use std::time::Duration;

use raft::{Change, NodeId};
use tokio::time::Instant;
use tonic::Status;

use super::Checked;
use super::cluster::Cluster;
use super::machine::{Machine, Region};

const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

fn name_of(change: &Change) -> &'static str {
    match change {
        Change::AddLearner { .. } => "addLearner",
        Change::Promote { .. } => "promotions",
        Change::Demote { .. } => "demotions",
        Change::Remove { .. } => "removePeer",
        Change::Replace { .. } => "replacePeer",
        Change::UpdateAddress { .. } => "updatePeer",
    }
}

/// The members of the leader's region that do not vote.
fn learners(leader: &Machine) -> Vec<NodeId> {
    let members = leader.view().active.into_iter();
    members.filter(|member| !member.voter).map(|member| NodeId(member.node_id)).collect()
}

impl Cluster {
    /// Returns whether the change was made.
    pub(super) fn change(&mut self, leader: &Machine, change: Change) -> Checked<bool> {
        let name = name_of(&change);
        self.note(format_args!("{change}, on {leader}"));
        let result = self.call(leader, async |group| {
            let deadline = Instant::now() + CHANGE_TIMEOUT;
            let changed = group.change(change, deadline.into_std()).await;
            changed.map_err(|error| Status::unknown(error.to_string()))
        })?;

        self.disturbed_at = self.now();
        match &result {
            Ok(_) => self.journal.count(name),
            Err(status) => self.note(status.message()),
        }
        Ok(result.is_ok())
    }

    /// Asks for any change of any member, also for one that the leader should refuse.
    pub(super) fn change_at_random(&mut self, leader: &Machine) -> Checked {
        let view = leader.view();
        let members = [view.active, view.standbys].concat();
        if members.is_empty() {
            return Ok(());
        }

        let node = NodeId(self.pick(&members).node_id);
        let other = NodeId(self.pick(&members).node_id);
        let learner = learners(leader).pop().unwrap_or(other);

        let change = self.pick(&[
            Change::Promote { node: learner },
            Change::Demote { node },
            Change::Remove { node },
            Change::Replace { old: node, with: learner },
        ]);
        self.change(leader, change).map(drop)
    }

    pub(super) fn remove_standbys(&mut self, leader: &Machine) -> Checked {
        for standby in leader.view().standbys {
            self.change(leader, Change::Remove { node: NodeId(standby.node_id) })?;
        }
        Ok(())
    }

    /// Adds the nodes that wait for it.
    pub(super) fn add_learners(&mut self, leader: &Machine) -> Checked {
        let replication = self.call(leader, async |group| Ok(group.replication()))?;
        let waiting = replication.ok().flatten().map(|replication| replication.waiting);
        for node in waiting.unwrap_or_default() {
            self.change(
                leader,
                Change::AddLearner { node: node.node_id, raft_addr: node.raft_addr },
            )?;
        }
        Ok(())
    }

    /// Promotes each learner of the region, or else removes it.
    pub(super) fn settle_learners(&mut self, region: Region) -> Checked {
        let Some(leader) = self.leader_in(region) else { return Ok(()) };
        for node in learners(&leader) {
            if !self.change(&leader, Change::Promote { node })? {
                self.change(&leader, Change::Remove { node })?;
            }
        }
        Ok(())
    }
}
