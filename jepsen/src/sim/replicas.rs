//! Invariants that must always hold within and across replicas.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use broker::state::Digest;
use commitlog::{Kind, Reader};
use raft::{LogId, LogIndex, Refusal, Term};

use crate::journal::{Journal, fingerprint};
use crate::node::{Node, Running};
use crate::quorums::{Found, Membership, Quorums};

/// All replicas of a group, and what was seen of them.
#[derive(Debug)]
pub(crate) struct Replicas {
    journal: Journal,
    seen: Mutex<Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    /// Every entry that was in any log: its content, and the term of the entry before it.
    entries: BTreeMap<LogId, (u64, Option<Term>)>,
    /// What was applied, by index: the entry, and what came of it.
    applied: BTreeMap<LogIndex, (LogId, String)>,
    /// Of the state after an entry.
    digests: BTreeMap<LogIndex, Digest>,
    leaders: BTreeMap<Term, u64>,
    quorums: Quorums,
    nodes: BTreeMap<u64, One>,
}

/// What was last seen of one replica.
#[derive(Debug, Default)]
struct One {
    run: Option<u64>,
    last: Option<LogId>,
    vote: Option<Vote>,
    /// Of the present run.
    applied: Option<LogIndex>,
    committed: Option<LogIndex>,
    role: Option<raft::Role>,
}

/// As the log keeps it: for whom, and whether a quorum agreed.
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

    /// Whether a node that gave `before` may give this. One that stood for a term itself, or voted for
    /// another, may follow whoever won it.
    fn may_follow(self, before: Vote) -> bool {
        let wins = self.committed && !before.committed;
        self.term > before.term || (self.term == before.term && (self == before || wins))
    }
}

impl Replicas {
    pub(crate) fn new(journal: Journal) -> Replicas {
        Replicas { journal, seen: Mutex::default() }
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().expect("nobody panics with it")
    }

    /// Looks at everything that runs.
    pub(crate) fn look(&self, nodes: &[Arc<Node>]) {
        let running = running(nodes);
        for (node, running) in &running {
            let machine = nodes.iter().find(|machine| machine.id == *node);
            self.look_at(machine.expect("it runs on one"), running);
        }
        let living = with_log(&running);
        if let Some(node) = self.seen().quorums.usurper(&living) {
            let what =
                format_args!("of {living:?} node {node} could be elected, and lacks entries");
            self.journal.violated(what);
        }
    }

    /// The last membership that was committed.
    pub(crate) fn members(&self) -> Option<Membership> {
        self.seen().quorums.committed().cloned()
    }

    /// The same if all its members that run go by it, and who votes is not being changed.
    pub(crate) fn settled_members(&self, nodes: &[Arc<Node>]) -> Option<Membership> {
        let living = with_log(&running(nodes));
        self.seen().quorums.settled(&living).cloned()
    }

    /// A NameServer says so. It may be out of date, and not wrong.
    pub(crate) fn is_said_to_lead(&self, by: &str, term: Term, leader: u64) {
        let led = self.seen().leaders.get(&term).copied();
        if let Some(led) = led.filter(|led| *led != leader) {
            let what = format_args!("{by} says that {leader} leads term {term}, and {led} does");
            self.journal.violated(what);
        }
    }

    /// Whether a node was right to stop for this reason.
    pub(crate) fn is_over(&self, node: u64, refusal: &Refusal) -> bool {
        let told = matches!(refusal, Refusal::Removed { .. } | Refusal::MustNotJoin { .. });
        told && self.seen().quorums.is_over(node)
    }

    pub(crate) fn snapshot_taken(&self) {
        self.journal.count("snapshots taken");
    }

    fn look_at(&self, machine: &Node, running: &Running) {
        let node = machine.id;
        {
            let mut seen = self.seen();
            let one = seen.nodes.entry(node).or_default();
            // What a node applied and knew to be committed may begin anew; its vote may not.
            if one.run != Some(running.run) {
                *one = One { run: Some(running.run), vote: one.vote, ..One::default() };
                seen.quorums.begins(node);
            }
        }
        if let Some(log) = &running.log {
            self.look_at_vote(node, log);
            self.look_at_log(machine, log);
        }
        if let Some(group) = &running.group {
            self.look_at_marks(node, &group.status(), running.log.as_ref());
        }
    }

    /// A vote is never taken back, and a term has one leader.
    fn look_at_vote(&self, node: u64, log: &Reader) {
        let Some(vote) = log.state().vote.map(|bytes| Vote::read(&bytes)) else { return };
        let mut seen = self.seen();
        let before = seen.nodes.entry(node).or_default().vote.replace(vote);
        if before == Some(vote) {
            return;
        }
        let leader = match vote.committed {
            true => *seen.leaders.entry(Term(vote.term)).or_insert(vote.node),
            false => vote.node,
        };
        drop(seen);
        if let Some(before) = before.filter(|before| !vote.may_follow(*before)) {
            self.journal.violated(format_args!("node {node} takes back {before:?} for {vote:?}"));
        }
        if leader != vote.node {
            let (term, other) = (vote.term, vote.node);
            self.journal
                .violated(format_args!("term {term} has two leaders, {leader} and {other}"));
        }
    }

    /// Two logs that hold the same entry are the same up to there.
    fn look_at_log(&self, machine: &Node, log: &Reader) {
        let node = machine.id;
        let state = log.state();
        let before = self.seen().nodes.entry(node).or_default().last;
        if state.last == before {
            return;
        }
        let first = state.purged.map_or(LogIndex(0), |purged| purged.index.next());
        let grown = before.filter(|before| {
            state.last.is_some_and(|last| last.term == before.term && last.index > before.index)
        });
        // The entry before the new ones says what they follow.
        let from = grown.map_or(first, |before| before.index).max(first);
        let anew = grown.is_none_or(|before| before.index < first);
        let end = state.last.map_or(first, |last| last.index.next());
        let mut frames = log.frames(from..end, usize::MAX);
        if frames.is_err() && machine.has_reason_to_stop() {
            // The call that was to fail was this one.
            frames = log.frames(from..end, usize::MAX);
        }
        let frames = match frames {
            Ok(frames) => frames,
            Err(commitlog::Error::Purged { .. }) => return,
            // The power may fail at any call of the disk, this one included.
            Err(_) if machine.disk().crashed() => return,
            Err(error) => {
                let what = format_args!("the log of node {node} cannot be read: {error}");
                return self.journal.violated(what);
            }
        };
        let mut seen = self.seen();
        let mut follows = None;
        let mut differs = None;
        let mut members = Vec::new();
        for frame in frames {
            let record = frame.record;
            let content = (record.kind as u64, record.stamp, record.body_crc, frame.position.0);
            let content = fingerprint(format!("{content:?}").as_bytes());
            let known = seen.entries.entry(record.log_id).or_insert((content, follows));
            known.1 = known.1.or(follows);
            if known.0 != content || (follows.is_some() && known.1 != follows) {
                differs.get_or_insert(record.log_id);
            }
            follows = Some(record.log_id.term);
            if record.kind == Kind::Membership {
                let found = Membership::decode(&record.body).expect("a replica has encoded it");
                members.push((record.log_id.index, found));
            }
        }
        let anew_from = anew.then_some(first);
        seen.quorums.look_at(node, Found { last: state.last, anew_from, members });
        seen.nodes.entry(node).or_default().last = state.last;
        drop(seen);
        if let Some(entry) = differs {
            let what = format_args!("node {node} holds another entry {entry} than others do");
            self.journal.violated(what);
        }
    }

    fn look_at_marks(&self, node: u64, status: &raft::Status, log: Option<&Reader>) {
        let ordered = status.purged <= status.applied
            && status.applied <= status.committed
            && status.committed <= status.last;
        if !ordered && status.applied.is_some() {
            let raft::Status { purged, applied, committed, last, .. } = status;
            let marks = [purged, applied, committed, last].map(|mark| mark.map(|index| index.0));
            let what =
                format_args!("purged, applied, committed and last of node {node}: {marks:?}");
            self.journal.violated(what);
        }
        let mut seen = self.seen();
        let one = seen.nodes.entry(node).or_default();
        let back = status.applied < one.applied || status.committed < one.committed;
        (one.applied, one.committed) = (status.applied, status.committed);
        let role = one.role.replace(status.role);
        let committed = seen.applied.last_key_value().map(|(_, (entry, _))| *entry);
        let astray = seen.quorums.is_astray(node, &status.members, self.journal.now());
        drop(seen);
        if astray {
            let members = &status.members;
            let what =
                format_args!("node {node} goes by members that its log has not: {members:?}");
            self.journal.violated(what);
        }
        if back {
            self.journal.violated(format_args!("node {node} goes back in what it applied"));
        }
        if role == Some(status.role) {
            return;
        }
        let raft::Role { kind, term, leader } = status.role;
        let leader = leader.map_or("nobody".to_owned(), |leader| leader.to_string());
        let what = format_args!("{kind} in term {term}, follows {leader}");
        self.journal.note(format_args!("node {node}"), what);
        if status.role.is_leader() {
            self.journal.count("terms led");
            self.check_complete(node, term, committed, log);
        }
    }

    /// Whoever leads has everything that was committed before its term.
    fn check_complete(
        &self,
        node: u64,
        term: Term,
        committed: Option<LogId>,
        log: Option<&Reader>,
    ) {
        let Some((committed, log)) = committed.filter(|entry| entry.term < term).zip(log) else {
            return;
        };
        let held = log.state().purged >= Some(committed)
            || log
                .frames(committed.index..committed.index.next(), 0)
                .is_ok_and(|frames| frames.first().is_some_and(|f| f.record.log_id == committed));
        if !held {
            let what = format_args!("node {node} leads term {term} without entry {committed}");
            self.journal.violated(what);
        }
    }

    /// What is committed never changes, and has the same outcome everywhere.
    pub(crate) fn applied(&self, node: u64, entry: LogId, what: &str, members: Option<Membership>) {
        let mut seen = self.seen();
        let (mut other, mut wrong) = (None, None);
        match seen.applied.entry(entry.index) {
            Entry::Occupied(known) => {
                let (id, known) = known.get();
                if *id != entry || known != what {
                    other = Some(format!("{id}: {known}"));
                }
            }
            Entry::Vacant(place) => {
                place.insert((entry, what.to_owned()));
                wrong = seen.quorums.commit(entry, members);
            }
        }
        drop(seen);
        if let Some(wrong) = wrong {
            self.journal.violated(wrong);
        }
        if let Some(other) = other {
            let what = format_args!("node {node} applies {entry}: {what}, and others {other}");
            self.journal.violated(what);
        }
    }

    pub(crate) fn digest(&self, node: u64, index: LogIndex, digest: Digest) {
        let known = *self.seen().digests.entry(index).or_insert(digest);
        if known != digest {
            let what = format_args!("the state of node {node} differs after entry {index}");
            self.journal.violated(what);
        }
    }
}

/// What can be looked at. A machine without power says nothing, and who has stopped learns nothing.
fn running(nodes: &[Arc<Node>]) -> Vec<(u64, Running)> {
    let living = nodes.iter().filter(|node| !node.disk().crashed() && node.failure().is_none());
    living.filter_map(|node| Some((node.id, node.running()?))).collect()
}

fn with_log(running: &[(u64, Running)]) -> BTreeSet<u64> {
    running.iter().filter(|(_, running)| running.log.is_some()).map(|(node, _)| *node).collect()
}
