//! Monitors the cluster's leader, readiness and unexpected process exits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::db::status::{Role, Status};
use crate::db::{Cluster, Member};
use crate::history::Observation;

use super::recorder::Recorder;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Logged by a node that finds its state corrupt.
const STARTS_OVER: &str = "starting over without the damaged state";

/// The startup status of a node whose log and state do not match. It is followed by the index that
/// a peer's state must include.
const AWAITS_STATE: &str = "getting the state as of entry ";

/// Consecutive polls that must find the cluster stranded: a node that has just started may not
/// report its commit index yet.
const STRANDED_POLLS: u32 = 10;

/// Logged once a broker has started. The start of the log target differs between releases, and an
/// upgrade run has both.
const SERVING: &str = "::server: serving ";
/// A broker started on a full disk exits with an error within this time.
const STARTUP_EXIT_WINDOW: Duration = Duration::from_secs(2);

/// Logged by a broker that exits because its disk filled up during a state write.
const WRITE_FAILED: &str = "key-value store: IO error: No space left on device";

/// A state write interrupted by a full disk is detected by the next write, and the broker exits
/// within this time. Later writes are not attempted.
const WRITE_EXIT_WINDOW: Duration = Duration::from_secs(2);

/// The cluster's current status.
#[derive(Debug)]
pub struct Monitor {
    cluster: Arc<Cluster>,
    recorder: Arc<Recorder>,
    active_faults: AtomicU64,
    /// Incremented whenever a fault starts or ends.
    epoch: AtomicU64,
    /// The cluster has not been seen ready since the last fault ended.
    unready: AtomicBool,
    leader: Mutex<Option<(usize, u64)>>,
    full: Mutex<BTreeMap<String, FullDisk>>,
    stranded: AtomicBool,
    over: AtomicBool,
}

/// A period in which a disk was full, and the exits that it explains.
#[derive(Debug)]
struct FullDisk {
    since: Instant,
    until: Option<Instant>,
    /// Exits already attributed to [`WRITE_FAILED`].
    failed_writes: u64,
}

impl FullDisk {
    /// Whether an exit is documented behaviour: a broker cannot start on a full disk, or finish a
    /// write during which the disk fills up. `failed_writes` counts the [`WRITE_FAILED`] lines in
    /// its log.
    fn explains(&mut self, is_starting: bool, failed_writes: u64) -> bool {
        let has_new_failure =
            std::mem::replace(&mut self.failed_writes, failed_writes) < failed_writes;
        let is_full = self.until.is_none_or(|until| until.elapsed() < STARTUP_EXIT_WINDOW);
        is_full && is_starting || has_new_failure && self.since.elapsed() < WRITE_EXIT_WINDOW
    }
}

/// Parses the index that a node waits for if it cannot recover from its own state.
fn needed(starting: &str) -> Option<u64> {
    starting.strip_prefix(AWAITS_STATE)?.split(' ').next()?.parse().ok()
}

impl Monitor {
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, recorder: Arc<Recorder>) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            recorder,
            active_faults: AtomicU64::new(0),
            epoch: AtomicU64::new(0),
            unready: AtomicBool::new(true),
            leader: Mutex::new(None),
            full: Mutex::default(),
            stranded: AtomicBool::new(false),
            over: AtomicBool::new(false),
        })
    }

    /// Notes that a fault has started.
    pub fn breaks(&self) {
        self.active_faults.fetch_add(1, Ordering::SeqCst);
        self.epoch.fetch_add(1, Ordering::SeqCst);
    }

    /// Notes that a fault was healed.
    pub fn heals(&self) {
        self.unready.store(true, Ordering::SeqCst);
        self.epoch.fetch_add(1, Ordering::SeqCst);
        self.active_faults.fetch_sub(1, Ordering::SeqCst);
    }

    /// Notes that a node's disk became full, or has space again.
    pub fn disk_is_full(&self, node: &str, full: bool) {
        let now = Instant::now();
        let mut disks = self.full.lock();
        let new = || FullDisk { since: now, until: None, failed_writes: 0 };
        let disk = disks.entry(node.to_owned()).or_insert_with(new);
        if full {
            disk.since = now;
            disk.until = None;
        } else {
            disk.until = Some(now);
        }
    }

    fn is_documented(&self, member: &Member, ran: Duration) -> bool {
        let mut disks = self.full.lock();
        let disk = disks.get_mut(&member.name);
        // A node that discards its corrupt state starts again in the same process.
        let is_starting =
            || ran < STARTUP_EXIT_WINDOW || member.has_said_since(STARTS_OVER, SERVING);
        disk.is_some_and(|disk| disk.explains(is_starting(), member.says(WRITE_FAILED)))
    }

    /// Whether no fault is active, and the cluster has been seen ready since the last one.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.active_faults.load(Ordering::SeqCst) == 0 && !self.unready.load(Ordering::SeqCst)
    }

    /// The node index and term of the last leader seen.
    #[must_use]
    pub fn leader(&self) -> Option<(usize, u64)> {
        *self.lock_leader()
    }

    fn lock_leader(&self) -> MutexGuard<'_, Option<(usize, u64)>> {
        self.leader.lock()
    }

    /// Whether a majority waits for a state that no node has, so the cluster cannot recover.
    #[must_use]
    pub fn is_stranded(&self) -> bool {
        self.stranded.load(Ordering::SeqCst)
    }

    /// Waits until the cluster is ready or stranded, or the timeout passes. Returns whether it is
    /// ready.
    pub async fn ready(&self, timeout: Duration) -> bool {
        let until = Instant::now() + timeout;
        while !self.is_ready() && !self.is_stranded() && Instant::now() < until {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.is_ready()
    }

    /// Stops [`Monitor::look`].
    pub fn finish(&self) {
        self.over.store(true, Ordering::SeqCst);
    }

    /// Polls the cluster until the run is over.
    pub async fn look(self: Arc<Self>) {
        let mut seen: BTreeSet<(u64, usize)> = BTreeSet::new();
        let mut started_over = vec![0; self.cluster.nodes.len()];
        let mut committed = 0;
        let mut stranded_polls = 0;
        let mut probes: tokio::task::JoinSet<()> = (0..self.cluster.nodes.len())
            .map(|node| super::readiness::probe(self.cluster.clone(), node, self.recorder.clone()))
            .collect();
        while !self.over.load(Ordering::SeqCst) {
            let epoch = self.epoch.load(Ordering::SeqCst);
            let is_fault_free = self.active_faults.load(Ordering::SeqCst) == 0;
            let statuses = self.statuses().await;
            self.record_leaders(&statuses, &mut seen);
            self.record_state_resets(&statuses, &mut started_over);
            self.restart_exited();
            stranded_polls =
                if self.looks_stranded(&statuses).await { stranded_polls + 1 } else { 0 };
            if stranded_polls == STRANDED_POLLS {
                self.stranded.store(true, Ordering::SeqCst);
                self.recorder.observe(Observation::Stranded {});
            }
            if is_fault_free && self.unready.load(Ordering::SeqCst) {
                self.check_ready(epoch, &statuses, committed).await;
            }
            committed = statuses.iter().flatten().map(|s| s.committed).max().unwrap_or(committed);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        probes.shutdown().await;
    }

    /// Each node's status, or `None` if it does not respond.
    async fn statuses(&self) -> Vec<Option<Status>> {
        let requests = (0..self.cluster.nodes.len()).map(|node| {
            let cluster = Arc::clone(&self.cluster);
            tokio::task::spawn_blocking(move || cluster.nodes[node].status())
        });
        let mut statuses = Vec::new();
        for (node, response) in requests.collect::<Vec<_>>().into_iter().enumerate() {
            match response.await {
                Ok(status) => statuses.push(status.ok()),
                Err(panic) => {
                    // Parsing panics on a status that violates an invariant.
                    let name = self.cluster.nodes[node].name.clone();
                    let line = format!("inconsistent status: {panic}");
                    self.recorder.observe(Observation::Panic { node: name, line });
                    statuses.push(None);
                }
            }
        }
        statuses
    }

    fn record_leaders(&self, statuses: &[Option<Status>], seen: &mut BTreeSet<(u64, usize)>) {
        for (node, status) in statuses.iter().enumerate() {
            let Some(status) = status.as_ref().filter(|s| s.role == Role::Leader) else { continue };
            let mut leader = self.lock_leader();
            if leader.is_none_or(|(_, term)| term <= status.term) {
                *leader = Some((node, status.term));
            }
            if seen.insert((status.term, node)) {
                let name = self.cluster.nodes[node].name.clone();
                self.recorder.observe(Observation::Leader { node: name, term: status.term });
            }
        }
    }

    /// Records unresponsive nodes that discarded a corrupt state. `before` is each node's count so
    /// far.
    fn record_state_resets(&self, statuses: &[Option<Status>], before: &mut [u64]) {
        for ((node, status), before) in self.cluster.nodes.iter().zip(statuses).zip(before) {
            let is_unresponsive = status.is_none() && node.is_active();
            let now = if is_unresponsive { node.says(STARTS_OVER) } else { 0 };
            if *before < now {
                *before = now;
                self.unready.store(true, Ordering::SeqCst);
                self.recorder.observe(Observation::StartsOver { node: node.name.clone() });
            }
        }
    }

    /// Records and restarts processes that exited by themselves, so that the run continues.
    fn restart_exited(&self) {
        for member in self.cluster.members() {
            if let Some((status, ran, exit_allowed)) = member.ended() {
                let node = member.name.clone();
                let expected = exit_allowed || self.is_documented(member, ran);
                self.recorder.observe(Observation::Exit { node, expected, status });
                member.start_again();
            }
        }
    }

    /// Whether a majority waits for a peer's state, and no running node has committed that far.
    /// Without a majority, none ever will.
    async fn looks_stranded(&self, statuses: &[Option<Status>]) -> bool {
        if statuses.len() / 2 < statuses.iter().flatten().count() {
            return false;
        }
        let unresponsive = statuses.iter().enumerate().filter(|(_, status)| status.is_none());
        let requests = unresponsive.map(|(node, _)| {
            let cluster = Arc::clone(&self.cluster);
            tokio::task::spawn_blocking(move || cluster.nodes[node].starting())
        });
        let mut needs = u64::MAX;
        for response in requests.collect::<Vec<_>>() {
            let Some(needed) = response.await.ok().flatten().and_then(|status| needed(&status))
            else {
                return false;
            };
            needs = needs.min(needed);
        }
        statuses.iter().flatten().all(|status| status.committed < needs)
    }

    /// Marks the cluster ready if all nodes respond, agree on the leader, have reached the previous
    /// poll's `committed` index, and pass their readiness probe.
    async fn check_ready(&self, epoch: u64, statuses: &[Option<Status>], committed: u64) {
        let all: Option<Vec<&Status>> = statuses.iter().map(Option::as_ref).collect();
        let Some(all) = all else { return };
        let first = all[0];
        let agreed = all.iter().all(|s| s.term == first.term && s.leader_id == first.leader_id);
        let caught_up = all.iter().all(|s| committed <= s.committed);
        let Some(leader) = first.leader_id.and_then(|id| self.cluster.place(id)) else { return };
        if !agreed || !caught_up || all[leader].role != Role::Leader {
            return;
        }
        let requests = (0..self.cluster.nodes.len()).map(|node| {
            let cluster = Arc::clone(&self.cluster);
            tokio::task::spawn_blocking(move || cluster.nodes[node].is_ready())
        });
        for response in requests.collect::<Vec<_>>() {
            if !matches!(response.await, Ok(true)) {
                return;
            }
        }
        // The observation is valid only if no fault started or ended meanwhile.
        if self.epoch.load(Ordering::SeqCst) == epoch
            && self.active_faults.load(Ordering::SeqCst) == 0
        {
            self.unready.store(false, Ordering::SeqCst);
            self.recorder.observe(Observation::Ready {});
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_explains_failed_starts_and_interrupted_writes() {
        let mut disk = FullDisk { since: Instant::now(), until: None, failed_writes: 0 };
        assert!(disk.explains(true, 0));
        assert!(!disk.explains(false, 0), "a running broker must not exit");
        assert!(disk.explains(false, 1));
        assert!(!disk.explains(false, 1), "the log line belongs to an earlier exit");
        disk.since = Instant::now().checked_sub(WRITE_EXIT_WINDOW).expect("the uptime is longer");
        assert!(!disk.explains(false, 2), "the disk was already known to be full");
        disk.until = Instant::now().checked_sub(STARTUP_EXIT_WINDOW * 2);
        assert!(!disk.explains(true, 2), "there is space again");
    }
}
