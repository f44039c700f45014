//! Decides a starting node's next step, from its own data and its peers' reports.
//!
//! Pure: no clock, no network, no disk.
//!
//! A group forms once, in this order, so that a new node can always be distinguished from one that
//! lost its data:
//!
//! 1. Every node queries every peer. Nothing is written until all are known to be empty and to have
//!    the same peer list.
//! 2. The lowest node, the coordinator, generates a group id, stores it, and invites the others to
//!    store it too.
//! 3. Once all have, the coordinator writes the first entry, and the group elects a leader.
//!
//! From then on, an empty node that is known to its peers has lost its data.

use std::collections::{BTreeMap, BTreeSet};

use crate::{GroupId, NodeId, Refusal};

/// The state of a node's data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DataState {
    Empty,
    /// The node has a group id, but no entry and no vote.
    Adopted(GroupId),
    /// The node has an entry or a vote.
    Formed(GroupId),
}

impl DataState {
    pub(crate) fn group(self) -> Option<GroupId> {
        match self {
            DataState::Empty => None,
            DataState::Adopted(group) | DataState::Formed(group) => Some(group),
        }
    }
}

/// This node's configuration and data state.
#[derive(Debug, Clone)]
pub(crate) struct LocalInfo {
    pub(crate) node: NodeId,
    pub(crate) broker_name: String,
    /// The configured initial voters, including this node; once the group has formed, its members.
    pub(crate) peers: BTreeMap<NodeId, String>,
    pub(crate) data_state: DataState,
}

/// The latest response from a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PeerReport {
    Info(PeerInfo),
    /// The peer refused the request, or sent no valid HMAC token.
    WrongSecret,
}

/// A peer's description of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PeerInfo {
    pub(crate) node: NodeId,
    pub(crate) broker_name: String,
    pub(crate) peers: BTreeMap<NodeId, String>,
    pub(crate) data_state: DataState,
    /// The replicated membership as far as the peer knows it.
    pub(crate) members: BTreeSet<NodeId>,
}

/// The next bootstrap step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// Wait for these peers to respond or to act.
    Wait(Vec<NodeId>),
    /// Generate a group id and store it.
    CreateGroup,
    /// Ask these peers to store the group id.
    Invite(Vec<NodeId>),
    /// Write the first entry.
    Initialise,
    /// Bootstrap is complete: participate in Raft.
    Run,
    /// Stop for this reason.
    Refuse(Refusal),
}

pub(crate) fn decide(local: &LocalInfo, reports: &BTreeMap<NodeId, PeerReport>) -> Step {
    match local.data_state {
        DataState::Empty => without_data(local, reports),
        DataState::Adopted(group) => adopted(local, group, reports),
        DataState::Formed(group) => match foreign_majority(local, group, reports) {
            Some(refusal) => Step::Refuse(refusal),
            None => Step::Run,
        },
    }
}

fn without_data(local: &LocalInfo, reports: &BTreeMap<NodeId, PeerReport>) -> Step {
    for (&peer, report) in reports {
        if let Some(refusal) =
            conflict(local, peer, report).or_else(|| existing_group(local, peer, report))
        {
            return Step::Refuse(refusal);
        }
    }
    let missing = missing(local, reports);
    if !missing.is_empty() {
        return Step::Wait(missing);
    }
    match lowest(local) {
        lowest if lowest == local.node => Step::CreateGroup,
        lowest => Step::Wait(vec![lowest]),
    }
}

fn adopted(local: &LocalInfo, group: GroupId, reports: &BTreeMap<NodeId, PeerReport>) -> Step {
    for (&peer, report) in reports {
        let other =
            foreign_group(group, report).map(|theirs| Refusal::OtherGroup { ours: group, theirs });
        if let Some(refusal) = conflict(local, peer, report).or(other) {
            return Step::Refuse(refusal);
        }
    }
    let formed = |report: &PeerReport| matches!(report, PeerReport::Info(info) if matches!(info.data_state, DataState::Formed(_)));
    if reports.values().any(formed) || local.node != lowest(local) {
        return Step::Run;
    }
    let missing = missing(local, reports);
    if !missing.is_empty() {
        return Step::Wait(missing);
    }
    let empty = |report: &PeerReport| matches!(report, PeerReport::Info(info) if info.data_state == DataState::Empty);
    let invited: Vec<NodeId> =
        reports.iter().filter(|(_, report)| empty(report)).map(|(&peer, _)| peer).collect();
    if invited.is_empty() { Step::Initialise } else { Step::Invite(invited) }
}

/// A conflict with a peer that prevents the group from forming.
fn conflict(local: &LocalInfo, peer: NodeId, report: &PeerReport) -> Option<Refusal> {
    let addr = local.peers.get(&peer).cloned().unwrap_or_default();
    let info = match report {
        PeerReport::WrongSecret => return Some(Refusal::WrongSecret { peer, addr }),
        PeerReport::Info(info) => info,
    };
    if info.broker_name != local.broker_name {
        let expected = local.broker_name.clone();
        let found = info.broker_name.clone();
        return Some(Refusal::WrongBroker { addr, expected, found });
    }
    if info.node != peer {
        return Some(Refusal::WrongAddress { addr, expected: peer, found: info.node });
    }
    let formed = matches!(info.data_state, DataState::Formed(_));
    if !formed && info.peers != local.peers {
        let ours = format_peers(&local.peers);
        let theirs = format_peers(&info.peers);
        return Some(Refusal::PeerListsDiffer { peer, ours, theirs });
    }
    None
}

/// Checks for a peer that belongs to a group while this node is empty. Either this node is a member
/// of that group and has lost its data, or it is another group.
fn existing_group(local: &LocalInfo, peer: NodeId, report: &PeerReport) -> Option<Refusal> {
    let PeerReport::Info(info) = report else { return None };
    let wiped = |group| Refusal::Wiped { node: local.node, peer, group };
    match info.data_state {
        DataState::Empty => None,
        // This node is about to be invited, unless it is the coordinator.
        DataState::Adopted(group) => (local.node == lowest(local)).then(|| wiped(group)),
        DataState::Formed(group) if info.members.contains(&local.node) => Some(wiped(group)),
        // The peer has voted but does not know the membership, so only its peer list can decide.
        DataState::Formed(group) if info.members.is_empty() && info.peers == local.peers => {
            Some(wiped(group))
        }
        DataState::Formed(group) => {
            Some(Refusal::SecondGroup { peer, group, broker_name: local.broker_name.clone() })
        }
    }
}

fn foreign_group(ours: GroupId, report: &PeerReport) -> Option<GroupId> {
    let PeerReport::Info(info) = report else { return None };
    info.data_state.group().filter(|&theirs| theirs != ours)
}

/// Refuses this node if most of the peer list belongs to another group, since this node is then the
/// misplaced one. A single foreign peer does not stop a node that has data.
fn foreign_majority(
    local: &LocalInfo,
    ours: GroupId,
    reports: &BTreeMap<NodeId, PeerReport>,
) -> Option<Refusal> {
    let foreign: Vec<GroupId> =
        reports.values().filter_map(|report| foreign_group(ours, report)).collect();
    let other = foreign.first().map(|&theirs| Refusal::OtherGroup { ours, theirs });
    let wrong_secrets = reports.iter().filter(|(_, report)| **report == PeerReport::WrongSecret);
    let stranger = wrong_secrets.clone().next().map(|(&peer, _)| Refusal::WrongSecret {
        peer,
        addr: local.peers.get(&peer).cloned().unwrap_or_default(),
    });
    let outvoted = |count: usize| count > local.peers.len() / 2;
    if outvoted(foreign.len()) {
        other
    } else if outvoted(wrong_secrets.count()) {
        stranger
    } else {
        None
    }
}

fn missing(local: &LocalInfo, reports: &BTreeMap<NodeId, PeerReport>) -> Vec<NodeId> {
    let known = |node: &NodeId| *node == local.node || reports.contains_key(node);
    local.peers.keys().filter(|node| !known(node)).copied().collect()
}

fn lowest(local: &LocalInfo) -> NodeId {
    local.peers.keys().next().copied().unwrap_or(local.node)
}

/// Formats a peer list as on the command line.
pub(crate) fn format_peers(peers: &BTreeMap<NodeId, String>) -> String {
    let entries: Vec<String> = peers.iter().map(|(id, addr)| format!("{id}={addr}")).collect();
    entries.join(",")
}

#[cfg(test)]
#[path = "decision_test.rs"]
mod tests;
