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
pub(crate) enum Holding {
    Nothing,
    /// It has a group id, but no entry and no vote.
    Adopted(GroupId),
    /// It has an entry or a vote.
    Formed(GroupId),
}

impl Holding {
    pub(crate) fn group(self) -> Option<GroupId> {
        match self {
            Holding::Nothing => None,
            Holding::Adopted(group) | Holding::Formed(group) => Some(group),
        }
    }
}

/// This node's configuration and data state.
#[derive(Debug, Clone)]
pub(crate) struct Me {
    pub(crate) node: NodeId,
    pub(crate) broker_name: String,
    /// The configured initial voters, including this node; once the group has formed, its members.
    pub(crate) peers: BTreeMap<NodeId, String>,
    pub(crate) holding: Holding,
}

/// The latest response from a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Heard {
    Answer(Answer),
    /// The peer refused the request, or sent no valid HMAC token.
    WrongSecret,
}

/// A peer's description of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) node: NodeId,
    pub(crate) broker_name: String,
    pub(crate) peers: BTreeMap<NodeId, String>,
    pub(crate) holding: Holding,
    /// The replicated membership as far as the peer knows it.
    pub(crate) members: BTreeSet<NodeId>,
}

/// The next bootstrap step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// Wait for these peers to respond or to act.
    Wait(Vec<NodeId>),
    /// Generate a group id and store it.
    Found,
    /// Ask these peers to store the group id.
    Invite(Vec<NodeId>),
    /// Write the first entry.
    Initialise,
    /// Bootstrap is complete: participate in Raft.
    Run,
    /// Stop for this reason.
    Refuse(Refusal),
}

pub(crate) fn decide(me: &Me, heard: &BTreeMap<NodeId, Heard>) -> Step {
    match me.holding {
        Holding::Nothing => without_data(me, heard),
        Holding::Adopted(group) => adopted(me, group, heard),
        Holding::Formed(group) => match foreign_majority(me, group, heard) {
            Some(refusal) => Step::Refuse(refusal),
            None => Step::Run,
        },
    }
}

fn without_data(me: &Me, heard: &BTreeMap<NodeId, Heard>) -> Step {
    for (&peer, word) in heard {
        if let Some(refusal) = objection(me, peer, word).or_else(|| knows_me(me, peer, word)) {
            return Step::Refuse(refusal);
        }
    }
    let missing = missing(me, heard);
    if !missing.is_empty() {
        return Step::Wait(missing);
    }
    match lowest(me) {
        lowest if lowest == me.node => Step::Found,
        lowest => Step::Wait(vec![lowest]),
    }
}

fn adopted(me: &Me, group: GroupId, heard: &BTreeMap<NodeId, Heard>) -> Step {
    for (&peer, word) in heard {
        let other =
            foreign_group(group, word).map(|theirs| Refusal::OtherGroup { ours: group, theirs });
        if let Some(refusal) = objection(me, peer, word).or(other) {
            return Step::Refuse(refusal);
        }
    }
    let formed = |word: &Heard| matches!(word, Heard::Answer(answer) if matches!(answer.holding, Holding::Formed(_)));
    if heard.values().any(formed) || me.node != lowest(me) {
        return Step::Run;
    }
    let missing = missing(me, heard);
    if !missing.is_empty() {
        return Step::Wait(missing);
    }
    let empty =
        |word: &Heard| matches!(word, Heard::Answer(answer) if answer.holding == Holding::Nothing);
    let invited: Vec<NodeId> =
        heard.iter().filter(|(_, word)| empty(word)).map(|(&peer, _)| peer).collect();
    if invited.is_empty() { Step::Initialise } else { Step::Invite(invited) }
}

/// A conflict with a peer that prevents the group from forming.
fn objection(me: &Me, peer: NodeId, word: &Heard) -> Option<Refusal> {
    let addr = me.peers.get(&peer).cloned().unwrap_or_default();
    let answer = match word {
        Heard::WrongSecret => return Some(Refusal::WrongSecret { peer, addr }),
        Heard::Answer(answer) => answer,
    };
    if answer.broker_name != me.broker_name {
        let (expected, found) = (me.broker_name.clone(), answer.broker_name.clone());
        return Some(Refusal::WrongBroker { addr, expected, found });
    }
    if answer.node != peer {
        return Some(Refusal::WrongAddress { addr, expected: peer, found: answer.node });
    }
    let formed = matches!(answer.holding, Holding::Formed(_));
    if !formed && answer.peers != me.peers {
        let (ours, theirs) = (list(&me.peers), list(&answer.peers));
        return Some(Refusal::PeerListsDiffer { peer, ours, theirs });
    }
    None
}

/// Checks for a peer that belongs to a group while this node is empty. Either this node is a member
/// of that group and has lost its data, or it is another group.
fn knows_me(me: &Me, peer: NodeId, word: &Heard) -> Option<Refusal> {
    let Heard::Answer(answer) = word else { return None };
    let wiped = |group| Refusal::Wiped { node: me.node, peer, group };
    match answer.holding {
        Holding::Nothing => None,
        // This node is about to be invited, unless it is the coordinator.
        Holding::Adopted(group) => (me.node == lowest(me)).then(|| wiped(group)),
        Holding::Formed(group) if answer.members.contains(&me.node) => Some(wiped(group)),
        // The peer has voted but does not know the membership, so only its peer list can decide.
        Holding::Formed(group) if answer.members.is_empty() && answer.peers == me.peers => {
            Some(wiped(group))
        }
        Holding::Formed(group) => {
            Some(Refusal::SecondGroup { peer, group, broker_name: me.broker_name.clone() })
        }
    }
}

fn foreign_group(ours: GroupId, word: &Heard) -> Option<GroupId> {
    let Heard::Answer(answer) = word else { return None };
    answer.holding.group().filter(|&theirs| theirs != ours)
}

/// Refuses this node if most of the peer list belongs to another group, since this node is then the
/// misplaced one. A single foreign peer does not stop a node that has data.
fn foreign_majority(me: &Me, ours: GroupId, heard: &BTreeMap<NodeId, Heard>) -> Option<Refusal> {
    let foreign: Vec<GroupId> =
        heard.values().filter_map(|word| foreign_group(ours, word)).collect();
    let other = foreign.first().map(|&theirs| Refusal::OtherGroup { ours, theirs });
    let strangers = heard.iter().filter(|(_, word)| **word == Heard::WrongSecret);
    let stranger = strangers.clone().next().map(|(&peer, _)| Refusal::WrongSecret {
        peer,
        addr: me.peers.get(&peer).cloned().unwrap_or_default(),
    });
    let outvoted = |count: usize| count > me.peers.len() / 2;
    if outvoted(foreign.len()) {
        other
    } else if outvoted(strangers.count()) {
        stranger
    } else {
        None
    }
}

fn missing(me: &Me, heard: &BTreeMap<NodeId, Heard>) -> Vec<NodeId> {
    let known = |node: &NodeId| *node == me.node || heard.contains_key(node);
    me.peers.keys().filter(|node| !known(node)).copied().collect()
}

fn lowest(me: &Me) -> NodeId {
    me.peers.keys().next().copied().unwrap_or(me.node)
}

/// Formats a peer list as on the command line.
pub(crate) fn list(peers: &BTreeMap<NodeId, String>) -> String {
    let entries: Vec<String> = peers.iter().map(|(id, addr)| format!("{id}={addr}")).collect();
    entries.join(",")
}

#[cfg(test)]
#[path = "decision_test.rs"]
mod tests;
