//! Node ids, members and roles.

use std::fmt;
use std::str::FromStr;

use commitlog::position::Term;

/// Id of a replica within its broker group. Never reused with other data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NodeId(pub u64);

impl NodeId {
    /// The id of a node that has none yet.
    pub(crate) const UNASSIGNED: NodeId = NodeId(0);
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for NodeId {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(NodeId)
    }
}

/// A replica in the replicated membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub node_id: NodeId,
    /// Its address for peers.
    pub raft_addr: String,
    /// Its address for clients, as last advertised.
    pub client_addr: String,
    /// The client address of each listener, starting with `client_addr`. Empty until this node has
    /// heard from it.
    pub client_addrs: Vec<String>,
    /// Whether it counts towards quorums. A learner only replicates.
    pub voter: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RoleKind {
    /// Has won the election, and applied all entries of earlier terms.
    Leader,
    Follower,
    /// Replicates but does not vote. Also the role of a node whose group has not formed yet.
    Learner,
    /// Is requesting votes.
    Candidate,
}

impl RoleKind {
    /// The name used by the status endpoint.
    pub fn as_str(self) -> &'static str {
        match self {
            RoleKind::Leader => "leader",
            RoleKind::Follower => "follower",
            RoleKind::Learner => "learner",
            RoleKind::Candidate => "candidate",
        }
    }
}

impl fmt::Display for RoleKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// This node's current role, term and leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Role {
    pub kind: RoleKind,
    pub term: Term,
    /// The leader of `term` as far as this node knows, possibly itself. A node that has won but not
    /// yet caught up names itself here while its `kind` is still `Follower`.
    pub leader: Option<NodeId>,
}

impl Role {
    pub fn is_leader(&self) -> bool {
        self.kind == RoleKind::Leader
    }
}

/// Space of the file system that holds a node's log, in bytes; all 0 until it is measured.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// Used plus available bytes.
    pub total: u64,
    /// Bytes available to the node.
    pub free: u64,
}
