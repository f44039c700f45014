//! A replica's status, for operators.

use commitlog::position::{LogIndex, Term};

use crate::{GroupId, Incompatibility, Member, NodeId, Role};

/// A replica's status at one moment. `purged <= applied <= committed <= last` always holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub node_id: NodeId,
    /// `None` until the node belongs to a group.
    pub group_id: Option<GroupId>,
    pub role: Role,
    pub term: Term,
    /// The leader of `term` as far as this node knows.
    pub leader: Option<NodeId>,
    /// Whether this process has had contact with that leader: a restarted node assumes that its
    /// previous leader still leads, even if it is down.
    pub met_leader: bool,
    /// Peers whose release is too old or too new for this one, by ascending id.
    pub mismatches: Vec<(NodeId, Incompatibility)>,
    /// Index of the last purged entry; `None` if there is none. The next fields likewise: the last
    /// entry applied here, known to be committed, and in the log.
    pub purged: Option<LogIndex>,
    pub applied: Option<LogIndex>,
    pub committed: Option<LogIndex>,
    pub last: Option<LogIndex>,
    /// The replicated membership by ascending id, without standbys; empty until the node knows it.
    pub members: Vec<Member>,
    /// The peers that this node waits for during bootstrap.
    pub waiting_for: Vec<NodeId>,
    /// The node was started with `join`, and is not a member yet.
    pub waits_to_be_added: bool,
    /// The node transfers leadership away and starts no elections.
    pub drained: bool,
    /// The node may have lost acknowledged entries, and does not vote until it has caught up.
    pub suspect: bool,
}
