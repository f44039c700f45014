//! Online membership changes, made by the leader, one at a time.
//!
//! [`rules`] validates a change and [`changer`] executes it. A node becomes a voter only after it
//! has caught up as a learner, and a voter is demoted to a learner before it is removed. So a
//! change interrupted by a crash leaves a working group, and can be retried. If a leader dies in
//! joint consensus, its successor completes the change ([`finish`]).

mod auto_replace;
pub(crate) mod changer;
pub(crate) mod finish;
pub(crate) mod join_handler;
pub(crate) mod lag;
pub(crate) mod lock;
pub(crate) mod progress;
mod report;
pub(crate) mod rules;
mod standbys;

use std::fmt;

pub use self::lag::Lag;
pub use self::progress::{MemberProgress, Replication, WaitingNode};

use crate::leadership::transfer::TransferError;
use crate::{Member, NodeId};

/// A membership change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Adds the node that waits at this address (`--join`) as a learner.
    AddLearner { node: NodeId, raft_addr: String },
    /// Makes a caught-up learner a voter.
    Promote { node: NodeId },
    /// Makes a voter a learner.
    Demote { node: NodeId },
    /// Removes a node permanently.
    Remove { node: NodeId },
    /// Gives `old`'s vote to the learner `with`, and removes `old` permanently.
    Replace { old: NodeId, with: NodeId },
    /// Changes the address of a member that keeps its id and data.
    UpdateAddress { node: NodeId, raft_addr: String },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::AddLearner { node, raft_addr } => {
                write!(f, "add node {node} at {raft_addr} as a learner")
            }
            Change::Promote { node } => write!(f, "promote node {node}"),
            Change::Demote { node } => write!(f, "demote node {node}"),
            Change::Remove { node } => write!(f, "remove node {node}"),
            Change::Replace { old, with } => write!(f, "replace node {old} with node {with}"),
            Change::UpdateAddress { node, raft_addr } => {
                write!(f, "change the address of node {node} to {raft_addr}")
            }
        }
    }
}

/// The group after a change that succeeded, or had already been made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeOutcome {
    pub members: Vec<Member>,
    /// A description of the failures that the group now tolerates.
    pub survives: String,
}

/// Why a change was not made, or may not have been.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// Not applied: another node is the leader, or this one has transferred leadership for the
    /// change.
    #[error("this node is not the leader")]
    NotLeader,
    /// Not applied: another change is in progress.
    #[error("another membership change is in progress: {0}")]
    Busy(String),
    /// Not applied, and not allowed in the group's current state.
    #[error(transparent)]
    Refused(#[from] ChangeRefusal),
    /// Not applied: the change removes or demotes the leader, and the leadership transfer failed.
    #[error("transfer leadership first")]
    NotHandedOver(#[source] TransferError),
    /// The change was started and may still complete. A retry resumes it.
    #[error("{0}: started, outcome unknown")]
    Unfinished(String),
    #[error("the node is stopping")]
    Stopped,
}

/// Why a change is not allowed in the group's current state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeRefusal {
    #[error("node {node} is not a member; the members are {}", list(members))]
    NotMember { node: NodeId, members: Vec<NodeId> },
    #[error("node {node} is a member already, at {at}")]
    IsMember { node: NodeId, at: String },
    #[error(
        "node id {node} was used before or is below one that was, and no id is used twice: a node \
         that lost its data would vote as if it had not; {free} is free"
    )]
    IdUsed { node: NodeId, free: NodeId },
    #[error("{addr} is the address of node {by}")]
    AddressTaken { addr: String, by: NodeId },
    #[error("node {node} lags by {} entries and {} bytes; wait until it has caught up", lag.entries, lag.bytes)]
    Lags { node: NodeId, lag: Lag },
    #[error("node {node} is not connected, or has not responded yet")]
    NotConnected { node: NodeId },
    #[error(
        "the new membership needs {needed} of its {voters} voters, but only {fit} are connected \
         and caught up; not node {}",
        list(unfit)
    )]
    NoQuorum { voters: usize, needed: usize, fit: usize, unfit: Vec<NodeId> },
    #[error("node {node} is the only voter")]
    LastVoter { node: NodeId },
    #[error(
        "node {node} cannot be replaced by itself; a machine that lost its data needs a new id"
    )]
    ReplacedByItself { node: NodeId },
    #[error("{addr} does not respond as node {node}: {reason}")]
    NotThere { node: NodeId, addr: String, reason: String },
    #[error("Raft rejected the change: {reason}")]
    Consensus { reason: String },
}

fn list(nodes: &[NodeId]) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}
