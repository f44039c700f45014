//! Monitors the cluster's leader, readiness and unexpected process exits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use crate::db::status::{Role, Status};
use crate::db::{Cluster, Member};
use crate::history::Observation;

use super::recorder::Recorder;

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(100);

/// What a node says that has found its state damaged.
const STARTS_OVER: &str = "starting over without the damaged state";

/// What a node says that it waits for when its log and its state do not go together; behind it, the
/// entry that another's state has to include.
const NEEDS: &str = "getting the state as of entry ";

/// So many looks in a row that find no help are enough: who has just started may not tell yet how far
/// it has come.
const HELPLESS: u32 = 10;

/// Logged once a broker has started. The start of the log target differs between releases, and an
/// upgrade run has both.
const SERVES: &str = "::server: serving ";
/// A broker that is started on a full disk ends within this time, and says why.
const STARTS: Duration = Duration::from_secs(2);

/// What a broker says that ends because its disk ran full while it wrote a part of its state.
const CAUGHT: &str = "key-value store: IO error: No space left on device";

/// A write of the state that a full disk cuts short is noticed by the next one, and ends the broker,
/// within this time. Later ones are not begun.
const NOTICES: Duration = Duration::from_secs(2);

/// What is known of the cluster now.
#[derive(Debug)]
pub struct Watch {
    cluster: Arc<Cluster>,
    recorder: Arc<Recorder>,
    /// Faults that are not healed.
    broken: AtomicU64,
    /// Counts every beginning and end of a fault.
    turn: AtomicU64,
    /// A fault ended, and the cluster was not seen ready since.
    unready: AtomicBool,
    leader: Mutex<Option<(usize, u64)>>,
    /// Nodes whose disk is full, or was.
    full: Mutex<BTreeMap<String, FullDisk>>,
    stranded: AtomicBool,
    over: AtomicBool,
}

/// A disk that is full, or was, and what it explains.
#[derive(Debug)]
struct FullDisk {
    since: Instant,
    until: Option<Instant>,
    /// How many ends were explained by [`CAUGHT`].
    caught: u64,
}

impl FullDisk {
    /// Whether a node ends as its documentation says: nothing starts on a full disk, and what is being
    /// written when the disk runs full is not finished. `starts`: whether it was starting; `caught`: how
    /// often it has said that it was caught writing.
    fn explains(&mut self, starts: bool, caught: u64) -> bool {
        let was_caught = std::mem::replace(&mut self.caught, caught) < caught;
        let is_full = self.until.is_none_or(|until| until.elapsed() < STARTS);
        is_full && starts || was_caught && self.since.elapsed() < NOTICES
    }
}

/// The entry that a node waits for which cannot go on from its own state.
fn needed(starting: &str) -> Option<u64> {
    starting.strip_prefix(NEEDS)?.split(' ').next()?.parse().ok()
}

impl Watch {
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, recorder: Arc<Recorder>) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            recorder,
            broken: AtomicU64::new(0),
            turn: AtomicU64::new(0),
            unready: AtomicBool::new(true),
            leader: Mutex::new(None),
            full: Mutex::default(),
            stranded: AtomicBool::new(false),
            over: AtomicBool::new(false),
        })
    }

    /// A fault begins.
    pub fn breaks(&self) {
        self.broken.fetch_add(1, Ordering::SeqCst);
        self.turn.fetch_add(1, Ordering::SeqCst);
    }

    /// A fault was taken away.
    pub fn heals(&self) {
        self.unready.store(true, Ordering::SeqCst);
        self.turn.fetch_add(1, Ordering::SeqCst);
        self.broken.fetch_sub(1, Ordering::SeqCst);
    }

    /// The disk of a node is full, or is not any more.
    pub fn disk_is_full(&self, node: &str, full: bool) {
        let now = Instant::now();
        let mut disks = self.full.lock().expect("no holder panics");
        let new = || FullDisk { since: now, until: None, caught: 0 };
        let disk = disks.entry(node.to_owned()).or_insert_with(new);
        if full {
            (disk.since, disk.until) = (now, None);
        } else {
            disk.until = Some(now);
        }
    }

    fn is_documented(&self, member: &Member, ran: Duration) -> bool {
        let mut disks = self.full.lock().expect("no holder panics");
        let disk = disks.get_mut(&member.name);
        // Who does without its damaged state starts anew, in the same process.
        let starts = || ran < STARTS || member.has_said_since(STARTS_OVER, SERVES);
        disk.is_some_and(|disk| disk.explains(starts(), member.says(CAUGHT)))
    }

    /// Nothing is broken, and the cluster was seen ready since the last fault.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.broken.load(Ordering::SeqCst) == 0 && !self.unready.load(Ordering::SeqCst)
    }

    /// Place and term of the leader, when one was seen last.
    #[must_use]
    pub fn leader(&self) -> Option<(usize, u64)> {
        *self.held()
    }

    fn held(&self) -> MutexGuard<'_, Option<(usize, u64)>> {
        self.leader.lock().expect("no holder panics")
    }

    /// A majority waits for a state that nobody has: the cluster will not be ready any more.
    #[must_use]
    pub fn is_stranded(&self) -> bool {
        self.stranded.load(Ordering::SeqCst)
    }

    /// Waits until it is ready, for so long, or until it cannot be any more.
    pub async fn ready(&self, patience: Duration) -> bool {
        let until = Instant::now() + patience;
        while !self.is_ready() && !self.is_stranded() && Instant::now() < until {
            tokio::time::sleep(PAUSE).await;
        }
        self.is_ready()
    }

    /// Ends [`Watch::look`].
    pub fn finish(&self) {
        self.over.store(true, Ordering::SeqCst);
    }

    /// Looks until the run is over.
    pub async fn look(self: Arc<Self>) {
        let mut seen: BTreeSet<(u64, usize)> = BTreeSet::new();
        let mut started_over = vec![0; self.cluster.nodes.len()];
        let (mut committed, mut helpless) = (0, 0);
        let mut probes: tokio::task::JoinSet<()> = (0..self.cluster.nodes.len())
            .map(|node| super::readiness::probe(self.cluster.clone(), node, self.recorder.clone()))
            .collect();
        while !self.over.load(Ordering::SeqCst) {
            let turn = self.turn.load(Ordering::SeqCst);
            let whole = self.broken.load(Ordering::SeqCst) == 0;
            let statuses = self.statuses().await;
            self.leaders(&statuses, &mut seen);
            self.starts_over(&statuses, &mut started_over);
            self.ends();
            helpless = if self.is_helpless(&statuses).await { helpless + 1 } else { 0 };
            if helpless == HELPLESS {
                self.stranded.store(true, Ordering::SeqCst);
                self.recorder.observe(Observation::Stranded {});
            }
            if whole && self.unready.load(Ordering::SeqCst) {
                self.look_whether_ready(turn, &statuses, committed).await;
            }
            committed = statuses.iter().flatten().map(|s| s.committed).max().unwrap_or(committed);
            tokio::time::sleep(PAUSE).await;
        }
        probes.shutdown().await;
    }

    /// What each node says, where it says anything.
    async fn statuses(&self) -> Vec<Option<Status>> {
        let asked = (0..self.cluster.nodes.len()).map(|node| {
            let cluster = Arc::clone(&self.cluster);
            tokio::task::spawn_blocking(move || cluster.nodes[node].status())
        });
        let mut statuses = Vec::new();
        for (node, answer) in asked.collect::<Vec<_>>().into_iter().enumerate() {
            match answer.await {
                Ok(status) => statuses.push(status.ok()),
                Err(panic) => {
                    // A status that cannot be true.
                    let name = self.cluster.nodes[node].name.clone();
                    let line = format!("its status is impossible: {panic}");
                    self.recorder.observe(Observation::Panic { node: name, line });
                    statuses.push(None);
                }
            }
        }
        statuses
    }

    fn leaders(&self, statuses: &[Option<Status>], seen: &mut BTreeSet<(u64, usize)>) {
        for (node, status) in statuses.iter().enumerate() {
            let Some(status) = status.as_ref().filter(|s| s.role == Role::Leader) else { continue };
            let mut leader = self.held();
            if leader.is_none_or(|(_, term)| term <= status.term) {
                *leader = Some((node, status.term));
            }
            if seen.insert((status.term, node)) {
                let name = self.cluster.nodes[node].name.clone();
                self.recorder.observe(Observation::Leader { node: name, term: status.term });
            }
        }
    }

    /// Who says nothing of itself may have found its state damaged; `before`: how often each has.
    fn starts_over(&self, statuses: &[Option<Status>], before: &mut [u64]) {
        for ((node, status), before) in self.cluster.nodes.iter().zip(statuses).zip(before) {
            let is_silent = status.is_none() && node.is_active();
            let now = if is_silent { node.says(STARTS_OVER) } else { 0 };
            if *before < now {
                *before = now;
                self.unready.store(true, Ordering::SeqCst);
                self.recorder.observe(Observation::StartsOver { node: node.name.clone() });
            }
        }
    }

    /// Who ended by himself is written down and started again, so that the run goes on.
    fn ends(&self) {
        for member in self.cluster.members() {
            if let Some((status, ran, let_end)) = member.ended() {
                let node = member.name.clone();
                let expected = let_end || self.is_documented(member, ran);
                self.recorder.observe(Observation::Exit { node, expected, status });
                member.start_again();
            }
        }
    }

    /// Whether a majority waits for the state of another one, and none of those that run has come so far,
    /// which they cannot without a majority.
    async fn is_helpless(&self, statuses: &[Option<Status>]) -> bool {
        if statuses.len() / 2 < statuses.iter().flatten().count() {
            return false;
        }
        let silent = statuses.iter().enumerate().filter(|(_, status)| status.is_none());
        let asked = silent.map(|(node, _)| {
            let cluster = Arc::clone(&self.cluster);
            tokio::task::spawn_blocking(move || cluster.nodes[node].starting())
        });
        let mut needs = u64::MAX;
        for answer in asked.collect::<Vec<_>>() {
            let Some(needed) = answer.await.ok().flatten().and_then(|what| needed(&what)) else {
                return false;
            };
            needs = needs.min(needed);
        }
        statuses.iter().flatten().all(|status| status.committed < needs)
    }

    /// Ready: everybody is there, agrees on the leader, and has what was `committed` at the look
    /// before, and the leader serves.
    async fn look_whether_ready(&self, turn: u64, statuses: &[Option<Status>], committed: u64) {
        let all: Option<Vec<&Status>> = statuses.iter().map(Option::as_ref).collect();
        let Some(all) = all else { return };
        let first = all[0];
        let agreed = all.iter().all(|s| s.term == first.term && s.leader_id == first.leader_id);
        let caught_up = all.iter().all(|s| committed <= s.committed);
        let Some(leader) = first.leader_id.and_then(|id| self.cluster.place(id)) else { return };
        if !agreed || !caught_up || all[leader].role != Role::Leader {
            return;
        }
        let asked = (0..self.cluster.nodes.len()).map(|node| {
            let cluster = Arc::clone(&self.cluster);
            tokio::task::spawn_blocking(move || cluster.nodes[node].is_ready())
        });
        for answer in asked.collect::<Vec<_>>() {
            if !matches!(answer.await, Ok(true)) {
                return;
            }
        }
        // What was seen counts only if nothing broke or healed meanwhile.
        if self.turn.load(Ordering::SeqCst) == turn && self.broken.load(Ordering::SeqCst) == 0 {
            self.unready.store(false, Ordering::SeqCst);
            self.recorder.observe(Observation::Ready {});
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_explains_starts_that_fail_and_writes_that_it_cut_short() {
        let mut disk = FullDisk { since: Instant::now(), until: None, caught: 0 };
        assert!(disk.explains(true, 0));
        assert!(!disk.explains(false, 0), "a broker that runs goes on");
        assert!(disk.explains(false, 1));
        assert!(!disk.explains(false, 1), "said of an earlier end");
        disk.since = Instant::now().checked_sub(NOTICES).expect("this system has run for longer");
        assert!(!disk.explains(false, 2), "it was known to be full");
        disk.until = Instant::now().checked_sub(STARTS * 2);
        assert!(!disk.explains(true, 2), "there is space again");
    }
}
