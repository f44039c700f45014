//! Checks election safety against the membership in each replica's log.
//!
//! A committed entry is safe if no replica without it can win an election. This is checked before
//! any election starts, so two disjoint quorums are detected as soon as they exist.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message as _;
use proto::raft_rpc as rpc;
use raft::{LogId, LogIndex, Member};

/// A node may go by another membership than its log holds for so long: one of them is on its way.
const ASTRAY_FOR: Duration = Duration::from_secs(2);

/// Who belongs to the group, by one entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Membership {
    /// Of each set a majority is needed; two while voters change.
    sets: Vec<BTreeSet<u64>>,
    nodes: BTreeSet<u64>,
}

impl Membership {
    /// From the bytes of a log, or of a state machine.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Membership, prost::DecodeError> {
        let message = rpc::Membership::decode(bytes)?;
        let sets = message.voters.into_iter().map(|set| set.node_ids.into_iter().collect());
        let nodes = message.nodes.into_iter().map(|node| node.node_id);
        Ok(Membership { sets: sets.collect(), nodes: nodes.collect() })
    }

    pub(crate) fn nodes(&self) -> &BTreeSet<u64> {
        &self.nodes
    }

    pub(crate) fn has(&self, node: u64) -> bool {
        self.nodes.contains(&node)
    }

    pub(crate) fn is_voter(&self, node: u64) -> bool {
        self.sets.iter().any(|set| set.contains(&node))
    }

    /// Voters are being changed.
    pub(crate) fn is_joint(&self) -> bool {
        self.sets.len() != 1
    }

    pub(crate) fn is_quorum(&self, nodes: &BTreeSet<u64>) -> bool {
        let majority = |set: &BTreeSet<u64>| set.intersection(nodes).count() > set.len() / 2;
        !self.sets.is_empty() && self.sets.iter().all(majority)
    }

    /// Whether every majority of one has a node of every majority of the other: both need one of the
    /// same set.
    fn overlaps(&self, other: &Membership) -> bool {
        self.sets.iter().any(|set| other.sets.contains(set))
    }

    fn is_as_told(&self, members: &[Member]) -> bool {
        let told = members.iter().map(|member| (member.node_id.0, member.voter));
        told.eq(self.nodes.iter().map(|node| (*node, self.is_voter(*node))))
    }
}

/// What one log says.
#[derive(Debug, Default)]
struct Log {
    last: Option<LogId>,
    /// Entries from here on were looked at.
    first: LogIndex,
    /// Those that hold a membership.
    members: BTreeMap<LogIndex, Membership>,
    /// Since then the node goes by another membership.
    astray: Option<Duration>,
}

/// What was found in a log.
pub(crate) struct Found {
    pub(crate) last: Option<LogId>,
    /// The first entry that was looked at, unless what was known before still holds.
    pub(crate) anew_from: Option<LogIndex>,
    pub(crate) members: Vec<(LogIndex, Membership)>,
}

#[derive(Debug, Default)]
pub(crate) struct Quorums {
    /// By the committed entries that hold them.
    committed: BTreeMap<LogIndex, Membership>,
    /// The last entry that is known to be committed.
    end: Option<LogId>,
    logs: BTreeMap<u64, Log>,
    /// The highest id in any log, whether it came to be committed or not.
    highest: u64,
}

impl Quorums {
    /// The last membership that was committed.
    pub(crate) fn committed(&self) -> Option<&Membership> {
        self.committed.last_key_value().map(|(_, members)| members)
    }

    /// Whether the node was a member and is none any more, or came too late to be one.
    pub(crate) fn is_over(&self, node: u64) -> bool {
        node <= self.highest && self.committed().is_some_and(|members| !members.has(node))
    }

    /// An entry was applied for the first time anywhere. Says what is wrong with it.
    pub(crate) fn commit(&mut self, entry: LogId, members: Option<Membership>) -> Option<String> {
        self.end = self.end.max(Some(entry));
        let members = members?;
        let before = self.committed.range(..entry.index).next_back().map(|(_, before)| before);
        let highest = self.committed.values().filter_map(|known| known.nodes.last()).max();
        let wrong = before.and_then(|before| {
            let new = |node: &&u64| !before.has(**node);
            let back = members.nodes.iter().filter(new).find(|node| Some(*node) <= highest);
            if let Some(node) = back {
                return Some(format!("node {node}, which was gone for good, is a member again"));
            }
            let apart = !before.overlaps(&members);
            apart.then(|| format!("majorities of {before:?} and then {members:?} may not overlap"))
        });
        self.committed.insert(entry.index, members);
        wrong
    }

    /// A node starts, and nothing is known of its log yet.
    pub(crate) fn begins(&mut self, node: u64) {
        self.logs.remove(&node);
    }

    pub(crate) fn look_at(&mut self, node: u64, found: Found) {
        let log = self.logs.entry(node).or_default();
        log.last = found.last;
        if let Some(first) = found.anew_from {
            log.first = first;
            log.members.clear();
        }
        log.members.extend(found.members);
        let highest = log.members.values().filter_map(|members| members.nodes.last()).max();
        self.highest = self.highest.max(highest.copied().unwrap_or(0));
    }

    /// The membership that counts for a node: the last one in its log, committed or not. What is not
    /// in the log any more was committed.
    pub(crate) fn of(&self, node: u64) -> Option<&Membership> {
        let log = self.logs.get(&node)?;
        let own = log.members.last_key_value();
        own.or_else(|| self.committed.range(..log.first).next_back()).map(|(_, members)| members)
    }

    /// Whether a node goes by another membership than its log holds, and not just for now.
    pub(crate) fn is_astray(&mut self, node: u64, told: &[Member], now: Duration) -> bool {
        let right = match self.of(node) {
            Some(members) => members.is_as_told(told),
            None => told.is_empty(),
        };
        let log = self.logs.entry(node).or_default();
        if right {
            log.astray = None;
        }
        !right && now >= *log.astray.get_or_insert(now) + ASTRAY_FOR
    }

    /// A node that `living` could elect now although it lacks what was committed.
    pub(crate) fn usurper(&self, living: &BTreeSet<u64>) -> Option<u64> {
        let last = |node: &u64| self.logs.get(node).and_then(|log| log.last);
        let could_win = |node: &&u64| {
            let own = last(node);
            let votes = || living.iter().copied().filter(|other| last(other) <= own).collect();
            let elects =
                |members: &Membership| members.is_voter(**node) && members.is_quorum(&votes());
            own < self.end && self.of(**node).is_some_and(elects)
        };
        living.iter().find(could_win).copied()
    }

    /// The last membership that was committed, if all its members among `living` go by it and voters
    /// are not being changed.
    pub(crate) fn settled(&self, living: &BTreeSet<u64>) -> Option<&Membership> {
        let members = self.committed().filter(|members| !members.is_joint())?;
        let go_by_it = |node: &u64| self.of(*node) == Some(members);
        members.nodes.intersection(living).all(go_by_it).then_some(members)
    }
}
