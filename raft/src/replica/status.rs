//! A replica's status, for operators.

use commitlog::position::{LogIndex, Term};

use super::members;
use super::shared::Shared;
use crate::bootstrap::decision::DataState;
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

impl Status {
    pub(super) fn of(shared: &Shared) -> Status {
        let role = *shared.role.borrow();
        let consensus = shared.consensus.get();
        let marks = shared.local.marks();
        let (term, leader) = match shared.reports.known().successor() {
            Some(view) => (Term(view.term), Some(NodeId(view.leader_id)).filter(|id| id.0 != 0)),
            None => (role.term, role.leader),
        };
        Status {
            node_id: shared.local.node,
            group_id: shared.local.group.get().copied(),
            role,
            term,
            leader,
            met_leader: role.leader.is_some_and(|leader| {
                leader == shared.local.node || shared.presence.is_introduced(leader)
            }),
            mismatches: incompatible_peers(shared),
            purged: marks.purged,
            applied: marks.applied,
            committed: marks.committed,
            last: marks.last,
            members: members::active(shared),
            waiting_for: shared.waiting_for.get(),
            waits_to_be_added: shared.local.joins
                && !matches!(shared.local.data_state(), DataState::Formed(_)),
            drained: shared.local.drain.is_on(),
            suspect: consensus.is_some_and(|consensus| consensus.suspect_flag.is_suspect()),
        }
    }
}

fn incompatible_peers(shared: &Shared) -> Vec<(NodeId, Incompatibility)> {
    let local = &shared.local;
    let mut peers = local.releases.refused();
    // A node that was not let in is no peer. One that is joining knows only its seeds.
    let is_joining = local.joins && local.members().borrow().is_empty();
    peers.retain(|(node, _)| is_joining || local.knows(*node));

    let mismatches = shared.presence.mismatches().into_iter();
    peers.extend(mismatches.map(|(node, mismatch)| (node, Incompatibility::Wire(mismatch))));
    peers.sort_by_key(|(node, _)| *node);
    peers
}
