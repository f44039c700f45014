//! Invariants that must always hold within and across replicas.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_state::machine::Digest;
use commitlog::{Kind, Reader};
use parking_lot::{Mutex, MutexGuard};
use proto::standby::epoch_of;
use raft::Regions;
use raft::{LogId, LogIndex, Refusal, Term};

use crate::journal::{Journal, fingerprint};
use crate::node::{Node, Running};
use crate::quorums::{LogScan, Membership, Quorums};

/// Checks the replicas of a group against everything observed so far.
#[derive(Debug)]
pub(crate) struct Replicas {
    journal: Journal,
    seen: Mutex<Observations>,
}

#[derive(Debug, Default)]
struct Observations {
    /// Every entry seen in any log: a hash of its content, and the term of the previous entry.
    entries: BTreeMap<LogId, (u64, Option<Term>)>,
    /// By place, the applied entry and its outcome.
    applied: BTreeMap<Place, (LogId, String)>,
    /// The digest of the state after each entry.
    digests: BTreeMap<Place, Digest>,
    /// From now on, quorums of the two regions need not overlap.
    expects_failover: bool,
    leaders: BTreeMap<Term, u64>,
    quorums: Quorums,
    nodes: BTreeMap<u64, Replica>,
}

/// The epoch and the index of an entry. A failover uses indexes again.
type Place = (u64, LogIndex);

fn place(entry: LogId) -> Place {
    (epoch_of(entry.term.0), entry.index)
}

/// The latest observation of one replica.
#[derive(Debug, Default)]
struct Replica {
    run: Option<u64>,
    last: Option<LogId>,
    vote: Option<Vote>,
    /// Since the replica's last start.
    applied: Option<LogIndex>,
    committed: Option<LogIndex>,
    role: Option<raft::Role>,
}

/// A vote from the hard state. It is committed once a quorum has granted it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Vote {
    term: u64,
    committed: bool,
    node: u64,
}

impl Vote {
    fn read(bytes: &[u8; commitlog::VOTE_LEN]) -> Vote {
        let word = |at: usize| {
            let word = bytes[at..].first_chunk().expect("votes have two words and a byte");
            u64::from_le_bytes(*word)
        };
        Vote { term: word(0), node: word(8), committed: bytes[16] == 1 }
    }

    /// Whether this vote may succeed `before`. Within a term, an uncommitted vote may change only
    /// to the committed vote for the winner.
    fn may_follow(self, before: Vote) -> bool {
        let wins = self.committed && !before.committed;
        self.term > before.term || (self.term == before.term && (self == before || wins))
    }
}

impl Replicas {
    pub(crate) fn new(journal: Journal) -> Replicas {
        Replicas { journal, seen: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Observations> {
        self.seen.lock()
    }

    /// Checks every running replica.
    pub(crate) fn check_invariants(&self, nodes: &[Arc<Node>]) {
        let running = running(nodes);
        for (node, running) in &running {
            let machine = nodes.iter().find(|machine| machine.id == *node);
            self.check_replica(machine.expect("a running node has a machine"), running);
        }
        let live = with_log(&running);
        if self.lock().expects_failover {
            return;
        }
        if let Some(node) = self.lock().quorums.unsafe_candidate(&live) {
            let violation = format_args!("{live:?} could elect node {node}, which lacks entries");
            self.journal.violated(violation);
        }
    }

    pub(crate) fn expect_failover(&self) {
        self.lock().expects_failover = true;
    }

    /// The last entry that the first history has committed.
    pub(crate) fn last_applied_before_failover(&self) -> Option<LogId> {
        self.lock().applied.range(..(1, LogIndex(0))).next_back().map(|(_, (entry, _))| *entry)
    }

    /// The last committed membership.
    pub(crate) fn members(&self) -> Option<Membership> {
        self.lock().quorums.committed().cloned()
    }

    /// See [`Quorums::settled`].
    pub(crate) fn settled_members(&self, nodes: &[Arc<Node>]) -> Option<Membership> {
        let live = with_log(&running(nodes));
        self.lock().quorums.settled(&live).cloned()
    }

    /// Checks the leader that a NameServer reports. It may be stale, but must have led that term.
    pub(crate) fn check_reported_leader(&self, by: &str, term: Term, leader: u64) {
        let actual = self.lock().leaders.get(&term).copied();
        if let Some(actual) = actual.filter(|actual| *actual != leader) {
            let violation =
                format_args!("{by} reports {leader} as leader of term {term}, not {actual}");
            self.journal.violated(violation);
        }
    }

    /// Whether this refusal justifies the node's stop.
    pub(crate) fn may_stop_for(&self, node: u64, refusal: &Refusal) -> bool {
        let is_exclusion = matches!(refusal, Refusal::Removed { .. } | Refusal::MustNotJoin { .. });
        is_exclusion && self.lock().quorums.is_excluded(node)
    }

    pub(crate) fn snapshot_installed(&self) {
        self.journal.count("snapshots installed");
    }

    fn check_replica(&self, machine: &Node, running: &Running) {
        let node = machine.id;
        {
            let mut seen = self.lock();
            let replica = seen.nodes.entry(node).or_default();
            // The applied and committed indexes may go back on a restart, but the vote may not.
            if replica.run != Some(running.run) {
                *replica =
                    Replica { run: Some(running.run), vote: replica.vote, ..Replica::default() };
                seen.quorums.reset(node);
            }
        }
        if let Some(log) = &running.log {
            self.check_vote(node, log);
            self.check_log_matching(machine, log);
        }
        if let Some(group) = &running.group {
            let standbys: Vec<u64> = Regions::of(group).standbys().iter().map(|id| id.0).collect();
            self.check_status(node, &group.status(), &standbys, running.log.as_ref());
        }
    }

    /// A vote is never revoked, and a term has at most one leader.
    fn check_vote(&self, node: u64, log: &Reader) {
        let Some(vote) = log.state().vote.map(|bytes| Vote::read(&bytes)) else { return };
        let mut seen = self.lock();
        let before = seen.nodes.entry(node).or_default().vote.replace(vote);
        if before == Some(vote) {
            return;
        }
        // The vote that fences a replica names no node.
        let leader = if vote.committed && vote.node != 0 {
            *seen.leaders.entry(Term(vote.term)).or_insert(vote.node)
        } else {
            vote.node
        };
        drop(seen);
        if let Some(before) = before.filter(|before| !vote.may_follow(*before)) {
            self.journal.violated(format_args!("node {node} revokes {before:?} for {vote:?}"));
        }
        if leader != vote.node {
            let term = vote.term;
            let other = vote.node;
            self.journal
                .violated(format_args!("term {term} has two leaders, {leader} and {other}"));
        }
    }

    /// Log matching: two logs that contain the same entry are identical up to it.
    fn check_log_matching(&self, machine: &Node, log: &Reader) {
        let node = machine.id;
        let state = log.state();
        let before = self.lock().nodes.entry(node).or_default().last;
        if state.last == before {
            return;
        }
        let first = state.purged.map_or(LogIndex(0), |purged| purged.index.next());
        let grown = before.filter(|before| {
            state.last.is_some_and(|last| last.term == before.term && last.index > before.index)
        });
        // Include the entry before the new ones, for its term.
        let from = grown.map_or(first, |before| before.index).max(first);
        let rescanned = grown.is_none_or(|before| before.index < first);
        let end = state.last.map_or(first, |last| last.index.next());
        let mut frames = log.frames(from..end, usize::MAX);
        if frames.is_err() && machine.may_fail() {
            // This read consumed the injected disk error.
            frames = log.frames(from..end, usize::MAX);
        }
        let frames = match frames {
            Ok(frames) => frames,
            Err(commitlog::Error::Purged { .. }) => return,
            // The power may fail at any disk call, including this one.
            Err(_) if machine.disk().crashed() => return,
            Err(error) => {
                let violation = format_args!("the log of node {node} cannot be read: {error}");
                return self.journal.violated(violation);
            }
        };
        let mut seen = self.lock();
        let mut previous_term = None;
        let mut differs = None;
        let mut members = Vec::new();
        for frame in frames {
            let record = frame.record;
            let content = (record.kind as u64, record.stamp, record.body_crc, frame.position.0);
            let content = fingerprint(format!("{content:?}").as_bytes());
            let known = seen.entries.entry(record.log_id).or_insert((content, previous_term));
            known.1 = known.1.or(previous_term);
            if known.0 != content || (previous_term.is_some() && known.1 != previous_term) {
                differs.get_or_insert(record.log_id);
            }
            previous_term = Some(record.log_id.term);
            if record.kind == Kind::Membership {
                let found = Membership::decode(&record.body).expect("a valid membership entry");
                members.push((record.log_id.index, found));
            }
        }
        let rescanned_from = rescanned.then_some(first);
        seen.quorums.update(node, LogScan { last: state.last, rescanned_from, members });
        seen.nodes.entry(node).or_default().last = state.last;
        drop(seen);
        if let Some(entry) = differs {
            let violation = format_args!("entry {entry} of node {node} differs from other logs");
            self.journal.violated(violation);
        }
    }

    fn check_status(
        &self,
        node: u64,
        status: &raft::Status,
        standbys: &[u64],
        log: Option<&Reader>,
    ) {
        let ordered = status.purged <= status.applied
            && status.applied <= status.committed
            && status.committed <= status.last;
        if !ordered && status.applied.is_some() {
            let raft::Status { purged, applied, committed, last, .. } = status;
            let indexes =
                [purged, applied, committed, last].map(|index| index.map(|index| index.0));
            let order = "purged <= applied <= committed <= last";
            self.journal.violated(format_args!("node {node} violates {order}: {indexes:?}"));
        }
        let mut seen = self.lock();
        let replica = seen.nodes.entry(node).or_default();
        let decreased = status.applied < replica.applied || status.committed < replica.committed;
        replica.applied = status.applied;
        replica.committed = status.committed;
        let role = replica.role.replace(status.role);
        let epoch = epoch_of(status.role.term.0);
        let mut history = seen.applied.range((epoch, LogIndex(0))..(epoch + 1, LogIndex(0)));
        let committed = history.next_back().map(|(_, (entry, _))| *entry);
        let active = status.members.iter().map(|member| (member.node_id.0, member.voter));
        let diverged = !seen.expects_failover
            && seen.quorums.has_diverged(node, &active.collect(), standbys, self.journal.now());
        drop(seen);
        if diverged {
            let members = &status.members;
            let violation =
                format_args!("node {node} uses members that are not in its log: {members:?}");
            self.journal.violated(violation);
        }
        if decreased {
            self.journal.violated(format_args!("applied or committed of node {node} decreased"));
        }
        if role == Some(status.role) {
            return;
        }
        let raft::Role { kind, term, leader } = status.role;
        let leader = leader.map_or("none".to_owned(), |leader| leader.to_string());
        let event = format_args!("{kind} in term {term}, leader {leader}");
        self.journal.note(format_args!("node {node}"), event);
        if status.role.is_leader() {
            self.journal.count("terms led");
            self.check_leader_completeness(node, term, committed, log);
        }
    }

    /// Leader completeness: a leader has every entry committed before its term.
    fn check_leader_completeness(
        &self,
        node: u64,
        term: Term,
        committed: Option<LogId>,
        log: Option<&Reader>,
    ) {
        let Some((committed, log)) = committed.filter(|entry| entry.term < term).zip(log) else {
            return;
        };
        let has_entry = log.state().purged >= Some(committed)
            || log
                .frames(committed.index..committed.index.next(), 0)
                .is_ok_and(|frames| frames.first().is_some_and(|f| f.record.log_id == committed));
        if !has_entry {
            let violation = format_args!("node {node} leads term {term} without entry {committed}");
            self.journal.violated(violation);
        }
    }

    /// State machine safety: all replicas apply the same entry at an index, with the same outcome.
    pub(crate) fn applied(
        &self,
        node: u64,
        entry: LogId,
        result: &str,
        members: Option<Membership>,
    ) {
        let mut seen = self.lock();
        let mut other = None;
        let mut unsafe_change = None;
        match seen.applied.entry(place(entry)) {
            Entry::Occupied(known) => {
                let (id, known) = known.get();
                if *id != entry || known != result {
                    other = Some(format!("{id}: {known}"));
                }
            }
            Entry::Vacant(slot) => {
                slot.insert((entry, result.to_owned()));
                if epoch_of(entry.term.0) == 0 {
                    unsafe_change = seen.quorums.commit(entry, members);
                }
            }
        }
        drop(seen);
        if let Some(unsafe_change) = unsafe_change {
            self.journal.violated(unsafe_change);
        }
        if let Some(other) = other {
            let violation =
                format_args!("node {node} applies {entry}: {result}, but others {other}");
            self.journal.violated(violation);
        }
    }

    pub(crate) fn digest(&self, node: u64, entry: LogId, digest: Digest) {
        let known = *self.lock().digests.entry(place(entry)).or_insert(digest);
        if known != digest {
            let violation = format_args!("the state of node {node} differs after entry {entry}");
            self.journal.violated(violation);
        }
    }
}

/// The replicas that can be observed: running, with power, and not failed.
fn running(nodes: &[Arc<Node>]) -> Vec<(u64, Running)> {
    let live = nodes.iter().filter(|node| !node.disk().crashed() && node.failure().is_none());
    live.filter_map(|node| Some((node.id, node.running()?))).collect()
}

fn with_log(running: &[(u64, Running)]) -> BTreeSet<u64> {
    running.iter().filter(|(_, running)| running.log.is_some()).map(|(node, _)| *node).collect()
}
