//! Checks election safety against the membership in each replica's log.
//!
//! A committed entry is safe if no replica without it can win an election. This is checked before
//! any election starts, so two disjoint quorums are detected as soon as they exist.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message as _;
use proto::raft_rpc as rpc;
use raft::{LogId, LogIndex};

/// How long a node's effective membership may differ from its log, while an entry is in flight.
const MAX_DIVERGENCE: Duration = Duration::from_secs(2);

/// The membership in one log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Membership {
    /// The voter sets, each of which must reach a majority. There are two during joint consensus.
    sets: Vec<BTreeSet<u64>>,
    nodes: BTreeSet<u64>,
}

impl Membership {
    /// Decodes a membership from a log entry or from a state machine.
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

    pub(crate) fn is_joint(&self) -> bool {
        self.sets.len() != 1
    }

    pub(crate) fn is_quorum(&self, nodes: &BTreeSet<u64>) -> bool {
        let majority = |set: &BTreeSet<u64>| set.intersection(nodes).count() > set.len() / 2;
        !self.sets.is_empty() && self.sets.iter().all(majority)
    }

    /// Whether all quorums of the two intersect: however the voters are split in two, the parts are
    /// never a quorum of one and of the other.
    fn overlaps(&self, other: &Membership) -> bool {
        let voters: BTreeSet<u64> =
            self.sets.iter().chain(&other.sets).flatten().copied().collect();
        (0..1_u32 << voters.len()).all(|split| {
            let chosen = voters.iter().enumerate().filter(|(bit, _)| split >> bit & 1 == 1);
            let part: BTreeSet<u64> = chosen.map(|(_, node)| *node).collect();
            !(self.is_quorum(&part) && other.is_quorum(&(&voters - &part)))
        })
    }

    /// `active` has the other members, and whether each votes.
    fn matches(&self, active: &BTreeMap<u64, bool>, standbys: &[u64]) -> bool {
        let reported: BTreeSet<u64> = active.keys().chain(standbys).copied().collect();
        reported == self.nodes && active.iter().all(|(node, votes)| self.is_voter(*node) == *votes)
    }
}

/// The observed state of one replica's log.
#[derive(Debug, Default)]
struct Log {
    last: Option<LogId>,
    /// The first index that was scanned.
    first: LogIndex,
    /// The membership entries.
    members: BTreeMap<LogIndex, Membership>,
    /// Since when the node's effective membership has differed from its log.
    diverged_since: Option<Duration>,
}

/// The result of scanning a log.
pub(crate) struct LogScan {
    pub(crate) last: Option<LogId>,
    /// The first index scanned, if the scan replaces the earlier ones instead of extending them.
    pub(crate) rescanned_from: Option<LogIndex>,
    pub(crate) members: Vec<(LogIndex, Membership)>,
}

#[derive(Debug, Default)]
pub(crate) struct Quorums {
    /// The committed memberships by index.
    committed: BTreeMap<LogIndex, Membership>,
    /// The last entry that is known to be committed.
    end: Option<LogId>,
    logs: BTreeMap<u64, Log>,
    /// The highest node id in any log's memberships, committed or not.
    highest: u64,
}

impl Quorums {
    /// The last committed membership.
    pub(crate) fn committed(&self) -> Option<&Membership> {
        self.committed.last_key_value().map(|(_, members)| members)
    }

    /// Whether the node was removed, or can no longer join because a higher id was added first.
    pub(crate) fn is_excluded(&self, node: u64) -> bool {
        node <= self.highest && self.committed().is_some_and(|members| !members.has(node))
    }

    /// Records the first application of an entry on any replica. Returns a violation, if it is one.
    pub(crate) fn commit(&mut self, entry: LogId, members: Option<Membership>) -> Option<String> {
        self.end = self.end.max(Some(entry));
        let members = members?;
        let before = self.committed.range(..entry.index).next_back().map(|(_, before)| before);
        let highest = self.committed.values().filter_map(|known| known.nodes.last()).max();
        let violation = before.and_then(|before| {
            let new = |node: &&u64| !before.has(**node);
            let readded = members.nodes.iter().filter(new).find(|node| Some(*node) <= highest);
            if let Some(node) = readded {
                return Some(format!("removed node {node} is a member again"));
            }
            let disjoint = !before.overlaps(&members);
            disjoint
                .then(|| format!("majorities of {before:?} and then {members:?} may not overlap"))
        });
        self.committed.insert(entry.index, members);
        violation
    }

    /// Forgets a node's log when the node restarts.
    pub(crate) fn reset(&mut self, node: u64) {
        self.logs.remove(&node);
    }

    pub(crate) fn update(&mut self, node: u64, scan: LogScan) {
        let log = self.logs.entry(node).or_default();
        log.last = scan.last;
        if let Some(first) = scan.rescanned_from {
            log.first = first;
            log.members.clear();
        }
        log.members.extend(scan.members);
        let highest = log.members.values().filter_map(|members| members.nodes.last()).max();
        self.highest = self.highest.max(highest.copied().unwrap_or(0));
    }

    /// A node's effective membership: the last one in its log, committed or not. Purged entries
    /// were committed.
    pub(crate) fn effective(&self, node: u64) -> Option<&Membership> {
        let log = self.logs.get(&node)?;
        let own = log.members.last_key_value();
        own.or_else(|| self.committed.range(..log.first).next_back()).map(|(_, members)| members)
    }

    /// Whether the membership that a node reports has differed from its log for too long.
    pub(crate) fn has_diverged(
        &mut self,
        node: u64,
        active: &BTreeMap<u64, bool>,
        standbys: &[u64],
        now: Duration,
    ) -> bool {
        let agrees = match self.effective(node) {
            Some(members) => members.matches(active, standbys),
            None => active.is_empty(),
        };
        let log = self.logs.entry(node).or_default();
        if agrees {
            log.diverged_since = None;
        }
        !agrees && now >= *log.diverged_since.get_or_insert(now) + MAX_DIVERGENCE
    }

    /// A node that `running` could elect now although it lacks a committed entry.
    pub(crate) fn unsafe_candidate(&self, running: &BTreeSet<u64>) -> Option<u64> {
        let last = |node: &u64| self.logs.get(node).and_then(|log| log.last);
        let could_win = |node: &&u64| {
            let own = last(node);
            let votes = || running.iter().copied().filter(|other| last(other) <= own).collect();
            let elects =
                |members: &Membership| members.is_voter(**node) && members.is_quorum(&votes());
            own < self.end && self.effective(**node).is_some_and(elects)
        };
        running.iter().find(could_win).copied()
    }

    /// The last committed membership, if it is not joint and is effective on all its running
    /// members.
    pub(crate) fn settled(&self, running: &BTreeSet<u64>) -> Option<&Membership> {
        let members = self.committed().filter(|members| !members.is_joint())?;
        let uses_it = |node: &u64| self.effective(*node) == Some(members);
        members.nodes.intersection(running).all(uses_it).then_some(members)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(sets: &[&[u64]]) -> Membership {
        let sets: Vec<BTreeSet<u64>> =
            sets.iter().map(|set| set.iter().copied().collect()).collect();
        Membership { nodes: sets.iter().flatten().copied().collect(), sets }
    }

    #[test]
    fn one_voter_more_or_less_overlaps_and_other_changes_need_a_joint_step() {
        let three = voters(&[&[1, 2, 3]]);
        for one_step in [&[1, 2][..], &[1, 2, 3], &[1, 2, 3, 4]] {
            assert!(three.overlaps(&voters(&[one_step])), "{one_step:?}");
        }
        for two_steps in [&[1][..], &[1, 2, 4], &[1, 2, 3, 4, 5]] {
            let target = voters(&[two_steps]);
            let joint = voters(&[&[1, 2, 3], two_steps]);
            assert!(!three.overlaps(&target), "{two_steps:?}");
            assert!(three.overlaps(&joint) && joint.overlaps(&target), "{two_steps:?}");
        }
    }
}
