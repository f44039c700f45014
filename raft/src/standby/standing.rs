//! This node's [`Standing`] (active, standby, promoting or superseded), and the epochs whose
//! requests it accepts.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use proto::raft_rpc as rpc;
use proto::standby::{epoch_of, standing_name};
use proto::standby_rpc::Standing;
use tokio::sync::watch;
use tonic::Status;

use crate::NodeId;
use crate::membership::{Membership, regions};

/// The node id in the vote that fences a replica. No node has it.
pub(crate) const FENCE: u64 = 0;

/// The id under which `node` collects the votes for a failover. Raft must not treat the node as a
/// leader before it is a voter.
pub(crate) fn promoter_id(node: NodeId) -> u64 {
    u64::MAX - node.0
}

/// Whether the id in a vote is that of a member, and not one of the two above.
pub(crate) fn is_member_id(id: u64) -> bool {
    id != FENCE && id < u64::MAX / 2
}

/// The state that this node derives from its membership and vote.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) standing: Standing,
    /// The standbys, except a leader that has yet to transfer leadership after a planned switch.
    pub(crate) standbys: BTreeSet<NodeId>,
    /// This node has won an election.
    pub(crate) is_elected: bool,
    /// This node has asked the other region whether a failover happened while it was down.
    pub(crate) has_asked: bool,
    /// This node's history must give way to one in a lower epoch, which has yet to resume.
    pub(crate) is_waiting: bool,
}

/// Raft's state, as far as it decides the [`Position`].
pub(crate) struct Observed<'a> {
    pub(crate) node: NodeId,
    pub(crate) membership: &'a Membership,
    /// The term of the membership's entry.
    pub(crate) membership_term: u64,
    pub(crate) vote_term: u64,
    pub(crate) leader: Option<NodeId>,
}

#[derive(Debug, Default)]
pub(crate) struct RegionState {
    position: watch::Sender<Position>,
    /// The epoch of the last membership in the log.
    epoch: AtomicU64,
    /// The highest epoch whose history is known to continue this node's committed entries.
    followed: AtomicU64,
    /// The highest epoch in which this node has voted, or is about to.
    voted: AtomicU64,
    is_superseded: AtomicBool,
}

impl RegionState {
    pub(crate) fn position(&self) -> watch::Receiver<Position> {
        self.position.subscribe()
    }

    pub(crate) fn standing(&self) -> Standing {
        self.position.borrow().standing
    }

    pub(crate) fn standbys(&self) -> BTreeSet<NodeId> {
        self.position.borrow().standbys.clone()
    }

    pub(crate) fn is_standby(&self, node: NodeId) -> bool {
        self.position.borrow().standbys.contains(&node)
    }

    pub(crate) fn observe(&self, raft: &Observed<'_>) {
        let epoch = epoch_of(raft.membership_term);
        self.epoch.store(epoch, Ordering::Release);
        self.enter(epoch_of(raft.vote_term));
        let mut standbys = regions::standbys(raft.membership);
        standbys.retain(|node| Some(*node) != raft.leader);
        self.update(|position| {
            position.standing = if self.is_superseded() {
                Standing::Superseded
            } else if epoch_of(raft.vote_term) > epoch.max(self.followed()) {
                Standing::Promoting
            } else if standbys.contains(&raft.node) {
                Standing::Standby
            } else if position.is_waiting {
                Standing::Promoting
            } else if raft.membership.get_node(&raft.node.0).is_some() {
                Standing::Active
            } else {
                // A new node replays memberships from before it joined.
                position.standing
            };
            position.standbys = standbys;
            position.is_elected = raft.leader == Some(raft.node);
        });
    }

    /// Sets the standing if it is still unknown, because no membership in the log names this node
    /// yet. The value comes from a peer's report, or from how the node was started.
    pub(crate) fn assume(&self, standing: Standing) {
        self.update(|position| {
            if position.standing == Standing::Unspecified {
                position.standing = standing;
            }
        });
    }

    pub(crate) fn set_asked(&self) {
        self.update(|position| position.has_asked = true);
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.position.borrow().is_waiting
    }

    pub(crate) fn set_waiting(&self, is_waiting: bool) {
        self.update(|position| position.is_waiting = is_waiting);
    }

    /// Records that this node's vote moves to `epoch`.
    pub(crate) fn enter(&self, epoch: u64) {
        self.voted.fetch_max(epoch, Ordering::AcqRel);
    }

    /// A sole voter would otherwise elect itself in an epoch that its membership is not from.
    pub(crate) fn may_campaign(&self) -> bool {
        !self.is_superseded() && self.voted.load(Ordering::Acquire) <= self.epoch()
    }

    /// Whether this node may act as the leader, if it is elected.
    pub(crate) fn may_lead(&self) -> bool {
        self.position.borrow().has_asked && !self.is_fenced() && !self.is_waiting()
    }

    /// Whether a failover has cut this node off from the members that it knows.
    pub(crate) fn is_fenced(&self) -> bool {
        matches!(self.standing(), Standing::Promoting | Standing::Superseded)
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Acquire)
    }

    pub(crate) fn followed(&self) -> u64 {
        self.followed.load(Ordering::Acquire)
    }

    pub(crate) fn follow(&self, epoch: u64) {
        self.followed.fetch_max(epoch, Ordering::AcqRel);
    }

    /// Stops waiting for the entries of a history that the log does not show yet.
    pub(crate) fn unfollow(&self) {
        let epoch = self.epoch();
        if self.followed.fetch_min(epoch, Ordering::AcqRel) > epoch {
            // The next observation derives the standing.
            self.position.send_modify(|_| ());
        }
    }

    pub(crate) fn is_superseded(&self) -> bool {
        self.is_superseded.load(Ordering::Acquire)
    }

    pub(crate) fn supersede(&self) {
        self.is_superseded.store(true, Ordering::Release);
        self.update(|position| position.standing = Standing::Superseded);
    }

    /// Ends the supersession. The next observation derives the standing.
    pub(crate) fn reinstate(&self) {
        self.is_superseded.store(false, Ordering::Release);
        self.update(|position| position.standing = Standing::Promoting);
    }

    /// Whether `term` is of a later epoch than this node's membership. Raft must not adopt such a
    /// term from a response, nor campaign in it: the old voters would elect a second leader there.
    pub(crate) fn is_ahead(&self, term: u64) -> bool {
        epoch_of(term) > self.epoch()
    }

    /// Refuses any part in Raft on a superseded node.
    pub(crate) fn check_current(&self) -> Result<(), Status> {
        if self.is_superseded() {
            return Err(Status::unavailable("a failover has superseded this replica"));
        }
        Ok(())
    }

    /// Refuses the entries of a leader in a new epoch, until this node is known to have committed
    /// nothing that its history lacks. `applied_term` returns `None` if the log is empty.
    pub(crate) fn check_leader(
        &self,
        vote: Option<&rpc::Vote>,
        applied_term: impl FnOnce() -> Option<u64>,
    ) -> Result<(), Status> {
        self.check_current()?;
        let Some(vote) = vote.filter(|vote| vote.node_id != FENCE) else { return Ok(()) };
        let epoch = epoch_of(vote.term);
        if epoch <= self.followed() {
            return Ok(());
        }
        if applied_term().is_some_and(|term| epoch_of(term) < epoch) {
            return Err(Status::unavailable("this replica has not learned of the failover yet"));
        }
        self.follow(epoch);
        Ok(())
    }

    /// Refuses a leader from before the epoch of this node's vote. Raft would reject its entries,
    /// but accept its commit index, which the new history need not have.
    pub(crate) fn check_leader_is_not_behind(
        vote: Option<&rpc::Vote>,
        own_term: u64,
    ) -> Result<(), Status> {
        if vote.is_some_and(|vote| epoch_of(vote.term) < epoch_of(own_term)) {
            return Err(Status::unavailable("a failover has superseded this leader"));
        }
        Ok(())
    }

    fn update(&self, change: impl FnOnce(&mut Position)) {
        self.position.send_if_modified(|position| {
            let before = position.clone();
            change(position);
            if position.standing != before.standing && before.standing != Standing::Unspecified {
                let standing = standing_name(position.standing);
                tracing::info!(standing, "this replica's standing has changed");
            }
            *position != before
        });
    }
}
