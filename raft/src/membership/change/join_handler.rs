//! Handles join requests from new nodes, and assigns an id to those that have none.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use proto::raft_rpc as rpc;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

use super::changer::Changer;
use super::progress::WaitingNode;
use super::{ChangeError, ChangeRefusal};
use crate::bootstrap::decision::{DataState, PeerInfo};
use crate::membership::Node;
use crate::membership::applied::AppliedMembers;
use crate::read::barrier::ReadBarrier;
use crate::replica::local::{self, LocalNode};
use crate::{GroupId, NodeId, Role};

/// Timeout for a quorum to confirm this node's leadership.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// A pending node expires after this long; a live one repeats its request sooner.
const PENDING_TTL: Duration = Duration::from_secs(5);

/// The role that a joining node requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JoinAs {
    /// A member in the active region, once an operator adds it.
    Learner,
    /// A member in the other region, at once.
    Standby,
}

/// Admits joining nodes, and tracks them until they are added.
pub(crate) struct JoinHandler {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) role: watch::Receiver<Role>,
    pub(crate) barrier: Arc<OnceLock<Arc<ReadBarrier>>>,
    pub(crate) segment_size: u64,
    pending: Mutex<BTreeMap<NodeId, PendingNode>>,
}

/// A node whose join request was accepted.
struct PendingNode {
    node: WaitingNode,
    requested_at: Instant,
    /// The node has stored the group id. Until then it cannot be added, and its id is only
    /// reserved.
    ready: bool,
}

impl JoinHandler {
    pub(crate) fn new(
        local: Arc<LocalNode>,
        role: watch::Receiver<Role>,
        barrier: Arc<OnceLock<Arc<ReadBarrier>>>,
        segment_size: u64,
    ) -> JoinHandler {
        JoinHandler { local, role, barrier, segment_size, pending: Mutex::default() }
    }

    /// The nodes that can be added now, by ascending id.
    pub(crate) fn waiting(&self) -> Vec<WaitingNode> {
        self.pending(|entry| entry.ready)
    }

    fn pending(&self, wanted: impl Fn(&PendingNode) -> bool) -> Vec<WaitingNode> {
        let now = Instant::now();
        let members = self.local.members().borrow().clone();
        let mut pending = self.pending.lock();
        pending.retain(|node, entry| {
            now < entry.requested_at + PENDING_TTL && !members.contains_key(node)
        });
        pending.values().filter(|entry| wanted(entry)).map(|entry| entry.node.clone()).collect()
    }

    /// # Errors
    /// The request is malformed, its sender's release is too old, or a quorum did not confirm that
    /// this node leads.
    pub(crate) async fn receive(
        &self,
        request: rpc::JoinRequest,
        changer: Option<&Changer>,
        join_as: JoinAs,
    ) -> Result<rpc::JoinResponse, Status> {
        let from = request.from.ok_or_else(|| Status::invalid_argument("no introduction"))?;
        let mut info = local::peer_info(&from)
            .ok_or_else(|| Status::invalid_argument("a group id has 16 bytes"))?;
        if info.broker_name != self.local.broker_name {
            let reason = format!("it belongs to broker {}", self.local.broker_name);
            return Ok(refused(reason));
        }
        self.local.releases.check(&from)?;
        let group = match self.local.data_state() {
            DataState::Formed(group) => group,
            DataState::Empty | DataState::Adopted(_) => return Ok(self.redirect()),
        };
        let Some(changer) = changer.filter(|_| self.role.borrow().is_leader()) else {
            return Ok(self.redirect());
        };
        // Another leader may have been elected, and have changed the membership.
        let barrier = self.barrier.get().ok_or_else(|| Status::unavailable("not open yet"))?;
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        barrier.confirm(barrier.ticket(), deadline).await.map_err(|_failed| {
            Status::unavailable("its leadership is not confirmed by a quorum")
        })?;
        let applied = self.local.applied_members.get();
        let members = with_applied(self.local.members().borrow().clone(), &applied);
        let waiting = self.pending(|_| true);
        let is_up = |node: &NodeId| *node == self.local.node || changer.presence.is_alive(*node);
        let up: Vec<NodeId> = members.keys().copied().filter(is_up).collect();
        let known =
            KnownNodes { members: &members, up: &up, highest: applied.highest, waiting: &waiting };
        if request.segment_size != self.segment_size {
            let ours = self.segment_size;
            let theirs = request.segment_size;
            return Ok(refused(format!(
                "log.segment_size is {ours} bytes in this group, and {theirs} there"
            )));
        }
        let joining = Node::new(from.raft_addr.clone(), from.client_addr.clone());
        if join_as == JoinAs::Standby {
            return match changer.add_standby(joining, info.node).await {
                Ok(node) => Ok(admitted(group, node, from.raft_addr)),
                Err(ChangeError::Refused(ChangeRefusal::Consensus { reason })) => {
                    Ok(refused(reason))
                }
                Err(ChangeError::Busy(reason)) => Err(Status::unavailable(reason)),
                Err(error) => Err(Status::unavailable(error.to_string())),
            };
        }
        if info.node == NodeId::UNASSIGNED {
            if self.local.auto_replaces() && members.values().any(|at| *at == from.raft_addr) {
                let added = changer.add_successor(joining).await;
                let node = added.map_err(|error| Status::unavailable(error.to_string()))?;
                return Ok(admitted(group, node, from.raft_addr));
            }
            let reserved = waiting.iter().map(|one| one.node_id.0);
            info.node = NodeId(reserved.fold(known.highest_used(), u64::max) + 1);
        }
        let applicant = Applicant { info: &info, addr: &from.raft_addr, group };
        if let Err(reason) = check_join(&known, &applicant) {
            return Ok(refused(reason));
        }
        let node = WaitingNode {
            node_id: info.node,
            raft_addr: from.raft_addr.clone(),
            client_addr: from.client_addr.clone(),
        };
        let ready = matches!(info.data_state, DataState::Adopted(_));
        let entry = PendingNode { node, requested_at: Instant::now(), ready };
        let before = self.pending.lock().insert(info.node, entry);
        if ready && before.is_none_or(|before| !before.ready) {
            tracing::info!(node = %info.node, addr = %from.raft_addr, "a node waits to be added");
        }
        Ok(admitted(group, info.node, from.raft_addr))
    }

    /// A redirect to the other members, the leader first.
    fn redirect(&self) -> rpc::JoinResponse {
        let leader = self.role.borrow().leader;
        let members = self.local.members().borrow().clone();
        let members = if members.is_empty() { self.local.peers.clone() } else { members };
        let mut members: Vec<_> =
            members.into_iter().filter(|(node, _)| *node != self.local.node).collect();
        members.sort_by_key(|(node, _)| (Some(*node) != leader, *node));
        let peer = |(node, raft_addr): (NodeId, String)| rpc::Peer { node_id: node.0, raft_addr };
        let members = members.into_iter().map(peer).collect();
        rpc::JoinResponse { members, ..Default::default() }
    }
}

/// With a group id, `members` holds the admitted node alone.
fn admitted(group: GroupId, node: NodeId, raft_addr: String) -> rpc::JoinResponse {
    let group_id = Bytes::copy_from_slice(&group.0.to_be_bytes());
    let members = vec![rpc::Peer { node_id: node.0, raft_addr }];
    rpc::JoinResponse { group_id, members, ..Default::default() }
}

fn refused(reason: String) -> rpc::JoinResponse {
    rpc::JoinResponse { refused: reason, ..Default::default() }
}

/// The node that requests to join.
struct Applicant<'a> {
    info: &'a PeerInfo,
    /// Its advertised Raft address.
    addr: &'a str,
    /// The group that it wants to join.
    group: GroupId,
}

/// The members and pending nodes known to a confirmed leader.
struct KnownNodes<'a> {
    members: &'a BTreeMap<NodeId, String>,
    /// The members that are connected.
    up: &'a [NodeId],
    /// The highest node id ever applied.
    highest: u64,
    waiting: &'a [WaitingNode],
}

impl KnownNodes<'_> {
    fn highest_used(&self) -> u64 {
        self.members.keys().map(|node| node.0).fold(self.highest, u64::max)
    }
}

/// Adds the members that were just applied but are not in `members` yet, so that the id of a node
/// that was just added does not look removed.
fn with_applied(
    mut members: BTreeMap<NodeId, String>,
    applied: &AppliedMembers,
) -> BTreeMap<NodeId, String> {
    for (node, known) in &applied.nodes {
        members.entry(*node).or_insert_with(|| known.raft_addr.clone());
    }
    members
}

/// Checks that the node may wait to be added; the error is the reason for refusing it.
fn check_join(known: &KnownNodes<'_>, applicant: &Applicant<'_>) -> Result<(), String> {
    let Applicant { info, addr, group } = applicant;
    let node = info.node;
    if let Some(theirs) = info.data_state.group().filter(|theirs| theirs != group) {
        return Err(format!("this is group {group}, and the data directory belongs to {theirs}"));
    }
    match (known.members.get(&node), info.data_state) {
        // The node was just added, and may have learned that while it repeated its request.
        (Some(at), DataState::Adopted(_)) if at == addr => return Ok(()),
        // A leader has reached it, perhaps under another name. It asks until its first entry arrives.
        (Some(_), DataState::Formed(_)) => return Ok(()),
        (Some(at), DataState::Empty) => {
            return Err(format!(
                "node {node} at {at} is a member, and this data directory is empty; a node that \
                 lost its data must come back under a new id"
            ));
        }
        (Some(at), DataState::Adopted(_)) => {
            return Err(format!("node {node} is a member already, at {at}"));
        }
        (None, _) => {}
    }
    let highest = known.highest_used();
    if node.0 <= highest {
        let free = highest + 1;
        return Err(format!(
            "node id {node} was used before or is below one that was, and no id is used twice; \
             {free} is free"
        ));
    }
    if let Some((by, _)) = known.members.iter().find(|(id, at)| at == addr && known.up.contains(id))
    {
        return Err(format!("{addr} is the address of node {by}"));
    }
    let other = known.waiting.iter().find(|one| one.node_id == node && one.raft_addr != *addr);
    if let Some(other) = other {
        return Err(format!("another node waits under the id {node}, at {}", other.raft_addr));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: GroupId = GroupId(7);

    fn info(node: u64, data_state: DataState) -> PeerInfo {
        let broker_name = "broker-a".into();
        let peers = BTreeMap::new();
        PeerInfo { node: NodeId(node), broker_name, peers, data_state, members: [].into() }
    }

    /// Checks a join request against members 1 to 3, with node 3 down, 5 removed and 6 pending.
    fn request(node: u64, data_state: DataState, addr: &str) -> Result<(), String> {
        let members = (1..=3).map(|id| (NodeId(id), format!("r{id}"))).collect();
        let raft_addr = "r6".into();
        let client_addr = String::new();
        let waiting = [WaitingNode { node_id: NodeId(6), raft_addr, client_addr }];
        let known = KnownNodes {
            members: &members,
            up: &[NodeId(1), NodeId(2)],
            highest: 5,
            waiting: &waiting,
        };
        check_join(&known, &Applicant { info: &info(node, data_state), addr, group: OURS })
    }

    #[test]
    fn a_fresh_id_may_wait_and_may_ask_again() {
        assert_eq!(request(7, DataState::Empty, "r7"), Ok(()));
        assert_eq!(request(7, DataState::Empty, "r3"), Ok(()), "at the address of node 3");
        assert_eq!(request(6, DataState::Adopted(OURS), "r6"), Ok(()));
        assert_eq!(request(3, DataState::Adopted(OURS), "r3"), Ok(()), "just added");
        assert_eq!(request(3, DataState::Formed(OURS), "r3"), Ok(()), "just added, and knows it");
    }

    #[test]
    fn a_node_that_was_added_this_very_moment_may_go_on_asking() {
        let node = Node::new("r6".into(), String::new());
        let applied = AppliedMembers { nodes: BTreeMap::from([(NodeId(6), node)]), highest: 6 };
        let members = with_applied(BTreeMap::from([(NodeId(1), "r1".into())]), &applied);
        let known = KnownNodes { members: &members, up: &[], highest: 6, waiting: &[] };
        let info = info(6, DataState::Adopted(OURS));
        assert_eq!(check_join(&known, &Applicant { info: &info, addr: "r6", group: OURS }), Ok(()));
    }

    #[test]
    fn a_wiped_member_and_every_id_that_was_used_are_refused() {
        assert!(request(3, DataState::Empty, "r3").unwrap_err().contains("lost its data"));
        assert!(request(5, DataState::Empty, "r5").unwrap_err().contains("6 is free"));
        assert!(request(4, DataState::Empty, "r4").unwrap_err().contains("no id is used twice"));
        assert!(request(5, DataState::Formed(OURS), "r5").is_err());
    }

    #[test]
    fn another_groups_node_and_an_address_in_use_are_refused() {
        let other = GroupId(8);
        assert!(request(7, DataState::Formed(other), "r7").unwrap_err().contains("group"));
        assert!(request(7, DataState::Empty, "r2").unwrap_err().contains("address of node 2"));
        assert!(request(6, DataState::Empty, "r7").unwrap_err().contains("another node waits"));
    }
}
