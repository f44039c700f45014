//! The state of one simulated replica: the part that survives a crash, and the part that does not.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use broker_state::machine::{Outcome, SharedState};
use broker_state::store::Memory;
use commitlog::{Loss, SimDisk};
use parking_lot::{Mutex, MutexGuard};
use proto::BrokerName;
use raft::{BootId, Change, Group, Refusal};

use crate::clocks::Clock;
use crate::harness::chain;
use crate::platform::Hardware;

pub(crate) const BROKER: &str = "broker-a";

/// The broker group's name.
pub(crate) fn broker_name() -> BrokerName {
    BROKER.parse().expect("a valid name")
}

/// How a replica enters its group.
#[derive(Debug, Clone)]
pub(crate) enum Origin {
    /// As one of the initial replicas, whose ids start at 1.
    Bootstrap { nodes: u64 },
    /// Later, through these members.
    Join { members: Vec<u64> },
    /// As a standby, through the first replica.
    Standby,
}

/// A request from the nemesis, the operator or the final phase to a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Request {
    /// Transfer leadership.
    Transfer,
    Snapshot,
    /// Make the applied state durable.
    Flush,
    /// Change the membership.
    Change(Change),
    /// Make this node's region the active one.
    Switch,
    /// Fail over to this node's region, even if the other one has a leader.
    Promote,
    /// Propose a command that no client depends on.
    Write,
    /// Shut down gracefully.
    Stop,
    /// Read all messages, and check them against the responses.
    Audit,
}

/// A replica, running or not.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) clock: Clock,
    pub(crate) origin: Origin,
    pub(crate) dir: PathBuf,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    /// The log's disk. The identity and snapshots are on the real file system, and survive a crash.
    disk: SimDisk,
    store: Arc<Memory>,
    /// The boot id of the simulated machine.
    boot: u128,
    /// Counts the runs that have ended.
    ended: u64,
    running: Option<Running>,
    failure: Option<Failure>,
    /// Whether a disk error was injected, which allows it to stop.
    may_fail: bool,
    /// Whether it is permanently removed.
    gone: bool,
    requests: Vec<Request>,
    disk_delay_ms: u64,
}

/// The handles through which a running replica is observed.
#[derive(Debug, Clone, Default)]
pub(crate) struct Running {
    /// Distinguishes this run of the replica from its others.
    pub(crate) run: u64,
    pub(crate) log: Option<commitlog::Reader>,
    pub(crate) group: Option<Group<Outcome>>,
    pub(crate) state: Option<SharedState>,
}

/// The reason why a replica stopped on its own.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    /// Set if it may not be a member of the group.
    pub(crate) refusal: Option<Refusal>,
    pub(crate) text: String,
}

impl From<&raft::Error> for Failure {
    fn from(error: &raft::Error) -> Failure {
        let refusal = match error {
            raft::Error::Refused(refusal) => Some(refusal.clone()),
            _ => None,
        };
        Failure { refusal, text: chain(error) }
    }
}

/// How a replica's run ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The process dies; the page cache keeps its writes.
    Killed,
    /// The machine loses power, and any subset of the unsynced data.
    PowerCut { seed: u64 },
}

impl Inner {
    /// The current run, created on first use.
    fn current_run(&mut self) -> &mut Running {
        let run = self.ended;
        self.running.get_or_insert_with(|| Running { run, ..Running::default() })
    }
}

impl Node {
    pub(crate) fn new(id: u64, origin: Origin, dir: PathBuf) -> Node {
        let inner = Inner {
            disk: SimDisk::new(),
            store: Arc::new(Memory::new()),
            boot: 1,
            ended: 0,
            running: None,
            failure: None,
            may_fail: false,
            gone: false,
            requests: Vec::new(),
            disk_delay_ms: 1,
        };
        Node { id, clock: Clock::new(), origin, dir, inner: Mutex::new(inner) }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    pub(crate) fn disk(&self) -> SimDisk {
        self.lock().disk.clone()
    }

    /// Sets the maximum latency of a write and its sync.
    pub(crate) fn set_disk_delay_ms(&self, max_ms: u64) {
        self.lock().disk_delay_ms = max_ms;
    }

    pub(crate) fn running(&self) -> Option<Running> {
        self.lock().running.clone()
    }

    pub(crate) fn failure(&self) -> Option<Failure> {
        self.lock().failure.clone()
    }

    /// Allows it to stop on its own until its next start.
    pub(crate) fn allow_failure(&self) {
        self.lock().may_fail = true;
    }

    pub(crate) fn may_fail(&self) -> bool {
        self.lock().may_fail
    }

    /// The replica records it before it applies anything more.
    pub(crate) fn is_superseded(&self) -> bool {
        self.dir.join("superseded").exists()
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.lock().gone
    }

    /// Removes it permanently.
    pub(crate) fn remove_permanently(&self) {
        self.end_run(End::Killed);
        self.lock().gone = true;
    }

    /// Replaces its disks with empty ones.
    pub(crate) fn wipe(&self) -> io::Result<()> {
        let mut inner = self.lock();
        inner.disk = SimDisk::new();
        inner.store = Arc::new(Memory::new());
        inner.boot += 1;
        match fs::remove_dir_all(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    pub(crate) fn request(&self, request: Request) {
        self.lock().requests.push(request);
    }

    pub(crate) fn take_requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.lock().requests)
    }

    /// Ends the current run. Call it before dropping the tasks, so that their cleanup cannot change
    /// the surviving state.
    pub(crate) fn end_run(&self, end: End) {
        let running = {
            let mut inner = self.lock();
            inner.ended += 1;
            inner.failure = None;
            inner.may_fail = false;
            inner.requests.clear();
            // The store has no write-ahead log, so unflushed writes die with the process.
            inner.store = Arc::new(inner.store.crashed());
            if let End::PowerCut { seed } = end {
                inner.disk = inner.disk.after_crash(Loss::Random { seed });
                inner.boot += 1;
            }
            inner.running.take()
        };
        drop(running);
    }

    pub(crate) fn boot_id(&self) -> BootId {
        BootId(self.lock().boot)
    }

    pub(crate) fn store(&self) -> Arc<Memory> {
        self.lock().store.clone()
    }

    /// Records that the replica has started.
    pub(crate) fn started(&self, group: Group<Outcome>, state: SharedState) {
        let mut inner = self.lock();
        let running = inner.current_run();
        running.group = Some(group);
        running.state = Some(state);
    }

    /// Records that the replica has stopped with an error.
    pub(crate) fn failed(&self, failure: Failure) {
        self.lock().failure = Some(failure);
    }
}

impl Hardware for Node {
    fn number(&self) -> u64 {
        self.id
    }

    fn log_disk(&self) -> SimDisk {
        self.disk()
    }

    fn disk_delay_ms(&self) -> u64 {
        self.lock().disk_delay_ms
    }

    fn log_opened(&self, log: commitlog::Reader) {
        self.lock().current_run().log = Some(log);
    }
}
