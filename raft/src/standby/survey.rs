//! The checks before a failover, which a dry run makes too.
//!
//! A replica that was down may be wrong about which region is active, but never about its own
//! region. So the checks ask all members there, and leave the verdict to the longest log.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use proto::standby::epoch_of;
use proto::standby_rpc::{Replica, Standing};
use tonic::Status;

use super::describe::{self, rank};
use super::exchange::{Description, exchange_once};
use crate::NodeId;
use crate::membership::{self, Membership, Region, regions};
use crate::replica::handles::Consensus;
use crate::replica::shared::Shared;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// The region must have a leader.
    Promote,
    /// The region must go on with its own data, above any history of the other one.
    Resume,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// This member of the region leads already.
    Leads(NodeId),
    /// This member must get the request.
    Redirect(NodeId),
    /// The voters can elect a leader by themselves.
    AwaitElection,
    /// This node begins a new history.
    Begin,
}

/// The members of this node's region.
pub(super) struct Survey {
    pub(super) membership: Membership,
    pub(super) region: Region,
    /// See [`regions::electorate`].
    pub(super) electorate: Vec<BTreeSet<u64>>,
    /// Those that respond, with this node.
    pub(super) replicas: BTreeMap<u64, Replica>,
    leader: Option<NodeId>,
}

fn superseded() -> Status {
    Status::failed_precondition(
        "a failover or a restore has superseded this region. To go on with its own data, use \
         resumeRegion. To make it a standby, run rejoinStandby first",
    )
}

fn no_whole_copy() -> Status {
    Status::failed_precondition(
        "no standby has a whole copy yet; restore a backup instead (docs/operations/restore.md), or \
         use resumeRegion if this region has superseded replicas",
    )
}

impl Survey {
    pub(super) async fn take(shared: &Shared, consensus: &Consensus) -> Result<Survey, Status> {
        let membership = consensus.membership();
        let region = membership.get_node(&shared.local.node.0).ok_or_else(no_whole_copy)?.region;

        let others = membership
            .nodes()
            .filter(|(id, node)| node.region == region && **id != shared.local.node.0);
        let mut requests = Vec::new();
        for (id, node) in others {
            requests.push(async move {
                let description = exchange_once(shared, &node.raft_addr).await;
                description.filter(|description| description.replica.node_id == *id)
            });
        }
        let responses = join_all(requests).await.into_iter().flatten();

        let mut replicas = BTreeMap::new();
        let mut leader = None;
        for description in responses.chain([Description::of(&describe::report(shared))]) {
            let id = description.replica.node_id;
            leader = leader.or(description.leads.then_some(NodeId(id)));
            replicas.insert(id, description.replica);
        }
        let electorate = regions::electorate(&membership, region);
        Ok(Survey { membership, region, electorate, replicas, leader })
    }

    pub(super) fn verdict(
        &self,
        shared: &Shared,
        goal: Goal,
        force: bool,
    ) -> Result<Verdict, Status> {
        let own = &self.replicas[&shared.local.node.0];
        let chosen = match self.leader {
            Some(leader) if goal == Goal::Promote => return Ok(Verdict::Leads(leader)),
            Some(leader) => Some(leader),
            None => self.longest(),
        };
        if let Some(other) = chosen.filter(|node| *node != shared.local.node) {
            return Ok(Verdict::Redirect(other));
        }

        match (goal, shared.local.regions.standing()) {
            (Goal::Promote, Standing::Superseded) => return Err(superseded()),
            (Goal::Promote, Standing::Active) if self.can_elect(shared) => {
                return Ok(Verdict::AwaitElection);
            }
            (Goal::Resume, Standing::Standby) => {
                return Err(Status::failed_precondition(
                    "this region is a standby. Use promoteStandby to make it serve, or name the \
                     other region to call off a failover",
                ));
            }
            (Goal::Resume, _) if !self.records_lineage(shared) => {
                return Err(Status::failed_precondition(
                    "calling off a failover needs feature level 10; restore from a survivor \
                     instead (docs/operations/restore.md#permanent-loss-of-a-majority)",
                ));
            }
            _ => {}
        }

        self.check_majority(own)?;
        chosen.ok_or_else(no_whole_copy)?;
        if !force && self.leader.is_none() {
            self.check_other_region(shared)?;
        }
        Ok(Verdict::Begin)
    }

    /// Among equal logs, it prefers a replica that is not superseded, a voter, and the lowest id.
    fn longest(&self) -> Option<NodeId> {
        let fit =
            self.replicas.values().filter(|replica| replica.is_complete && !replica.is_suspect);
        let longest = fit.max_by_key(|replica| {
            let is_current = replica.standing() != Standing::Superseded;
            (rank(replica.last), is_current, self.votes(replica.node_id), Reverse(replica.node_id))
        });
        longest.map(|replica| NodeId(replica.node_id))
    }

    /// Whether the group is at feature level 10. After a crash, only the log may show that.
    pub(super) fn records_lineage(&self, shared: &Shared) -> bool {
        let parent = regions::promotion(&self.membership);
        shared.local.sends().is_some() || parent.is_some_and(|parent| parent.time_ms != 0)
    }

    pub(super) fn votes(&self, id: u64) -> bool {
        self.electorate.iter().any(|voters| voters.contains(&id))
    }

    pub(super) fn is_majority(&self, nodes: &BTreeSet<u64>) -> bool {
        self.electorate.iter().all(|voters| voters.intersection(nodes).count() > voters.len() / 2)
    }

    fn can_elect(&self, shared: &Shared) -> bool {
        membership::is_quorum_by(&self.membership, |id| {
            self.replicas.get(&id).is_some_and(|replica| {
                !replica.is_suspect
                    && replica.standing() != Standing::Superseded
                    && epoch_of(replica.term) <= shared.local.regions.epoch()
            })
        })
    }

    /// Why a member would not vote for `own`.
    fn obstacle(&self, id: u64, own: &Replica) -> Option<String> {
        let Some(replica) = self.replicas.get(&id) else {
            let address = &self.membership.get_node(&id)?.raft_addr;
            return Some(format!("node {id} at {address} does not respond"));
        };
        if replica.is_suspect {
            return Some(format!("node {id} may have lost entries, and does not vote"));
        }
        (rank(replica.last) > rank(own.last) && !replica.is_complete)
            .then(|| format!("node {id} has no whole copy"))
    }

    fn check_majority(&self, own: &Replica) -> Result<(), Status> {
        for voters in &self.electorate {
            let obstacles: Vec<String> =
                voters.iter().filter_map(|id| self.obstacle(*id, own)).collect();
            let needed = voters.len() / 2 + 1;
            if voters.len() - obstacles.len() >= needed {
                continue;
            }

            let is_active = regions::active(&self.membership) == self.region;
            return Err(Status::failed_precondition(format!(
                "this region needs {needed} of the {} {}: {}; start the missing ones, or restore \
                 from a survivor (docs/operations/restore.md#permanent-loss-of-a-majority)",
                voters.len(),
                if is_active { "voters" } else { "standbys" },
                obstacles.join("; ")
            )));
        }
        Ok(())
    }

    /// Refuses to take over from a region that is known to serve.
    fn check_other_region(&self, shared: &Shared) -> Result<(), Status> {
        let regions = &shared.local.regions;
        if regions.is_waiting() {
            return Err(Status::aborted(
                "the other region goes on, and this one waits. Use --force to give up that \
                 region's messages, or run resumeRegion in the other region",
            ));
        }

        let witness = self.replicas.values().find(|replica| replica.sees_leader);
        let sees_successor = regions.is_superseded() && describe::view(shared).leader_id != 0;
        let witness = witness.map(|replica| NodeId(replica.node_id));
        let Some(witness) = witness.or(sees_successor.then_some(shared.local.node)) else {
            return Ok(());
        };
        let advice = if regions.is_fenced() {
            "Use --force to give up what only that region has, or rejoinStandby to follow it"
        } else {
            "Use switchToStandby, which loses nothing, or --force"
        };
        Err(Status::aborted(format!(
            "node {witness} is in contact with a leader in the other region. {advice}"
        )))
    }
}
