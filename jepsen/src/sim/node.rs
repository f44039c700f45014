//! The state of one simulated replica: the part that survives a crash, and the part that does not.

use std::error::Error;
use std::fmt::Write as _;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use broker::command::Outcome;
use broker::kv::Memory;
use broker::state::SharedState;
use commitlog::{Loss, Recovered, SimDisk};
use proto::BrokerName;
use raft::{BootId, Change, Group, Refusal};

use crate::clocks::Clock;

pub(crate) const BROKER: &str = "broker-a";

/// Of the group.
pub(crate) fn broker_name() -> BrokerName {
    BROKER.parse().expect("a valid name")
}

/// How a replica comes to its group.
#[derive(Debug, Clone)]
pub(crate) enum Origin {
    /// With the others that found it, whose ids begin at 1.
    Founds { nodes: u64 },
    /// Later, by asking these members.
    Joins { members: Vec<u64> },
}

/// What a replica is told to do from outside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Order {
    /// Hand leadership over.
    Transfer,
    /// Make a snapshot.
    Snapshot,
    /// Make durable what was applied.
    Flush,
    /// Change who belongs to the group.
    Change(Change),
    /// Stop in good order.
    Stop,
    /// Read everything that is there, and compare.
    Audit,
}

/// A replica, running or not.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: u64,
    /// On the wall of its machine.
    pub(crate) clock: Clock,
    pub(crate) origin: Origin,
    pub(crate) dir: PathBuf,
    kept: Mutex<Kept>,
}

#[derive(Debug)]
struct Kept {
    /// The log's disk. Identity and snapshots lie on the machine's own, and a crash spares them.
    disk: SimDisk,
    store: Arc<Memory>,
    /// Of the simulated operating system.
    boot: u128,
    /// Counts the runs that have ended.
    ended: u64,
    running: Option<Running>,
    failure: Option<Failure>,
    /// Its disk gives it a reason to stop.
    may_stop: bool,
    /// Nobody starts it any more.
    gone: bool,
    orders: Vec<Order>,
    disk_delay_ms: u64,
}

/// What can be looked at while a replica runs.
#[derive(Debug, Clone, Default)]
pub(crate) struct Running {
    /// Tells this run of the replica from others.
    pub(crate) run: u64,
    pub(crate) log: Option<commitlog::Reader>,
    pub(crate) group: Option<Group<Outcome>>,
    pub(crate) state: Option<SharedState>,
}

/// Why a replica has stopped by itself.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    /// It must not take part.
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

/// How a replica ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// Of its process: the operating system still has what was written.
    Killed,
    /// Of its machine: what was not synced is lost, or any part of it.
    PowerCut { seed: u64 },
}

impl Kept {
    /// The run that has begun, with or without a log yet.
    fn present(&mut self) -> &mut Running {
        let run = self.ended;
        self.running.get_or_insert_with(|| Running { run, ..Running::default() })
    }
}

impl Node {
    pub(crate) fn new(id: u64, origin: Origin, dir: PathBuf) -> Node {
        let kept = Kept {
            disk: SimDisk::new(),
            store: Arc::new(Memory::new()),
            boot: 1,
            ended: 0,
            running: None,
            failure: None,
            may_stop: false,
            gone: false,
            orders: Vec::new(),
            disk_delay_ms: 1,
        };
        Node { id, clock: Clock::new(), origin, dir, kept: Mutex::new(kept) }
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().expect("nobody panics with it")
    }

    pub(crate) fn disk(&self) -> SimDisk {
        self.kept().disk.clone()
    }

    pub(crate) fn disk_delay_ms(&self) -> u64 {
        self.kept().disk_delay_ms
    }

    /// The longest that writing and syncing takes from now on.
    pub(crate) fn set_disk_delay_ms(&self, most: u64) {
        self.kept().disk_delay_ms = most;
    }

    pub(crate) fn log_opened(&self, log: commitlog::Reader, _recovered: &Recovered) {
        self.kept().present().log = Some(log);
    }

    pub(crate) fn running(&self) -> Option<Running> {
        self.kept().running.clone()
    }

    /// Why it has stopped by itself.
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.kept().failure.clone()
    }

    /// Until it starts again, it may stop by itself.
    pub(crate) fn may_stop(&self) {
        self.kept().may_stop = true;
    }

    pub(crate) fn has_reason_to_stop(&self) -> bool {
        self.kept().may_stop
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.kept().gone
    }

    /// It has ended for good.
    pub(crate) fn goes(&self) {
        self.ends(End::Killed);
        self.kept().gone = true;
    }

    /// Its disks are replaced by empty ones.
    pub(crate) fn wipe(&self) -> io::Result<()> {
        let mut kept = self.kept();
        kept.disk = SimDisk::new();
        kept.store = Arc::new(Memory::new());
        kept.boot += 1;
        match fs::remove_dir_all(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    pub(crate) fn order(&self, order: Order) {
        self.kept().orders.push(order);
    }

    pub(crate) fn take_orders(&self) -> Vec<Order> {
        std::mem::take(&mut self.kept().orders)
    }

    /// To be called before its tasks go: what they do on their way out touches nothing that counts.
    pub(crate) fn ends(&self, end: End) {
        let running = {
            let mut kept = self.kept();
            kept.ended += 1;
            kept.failure = None;
            kept.may_stop = false;
            kept.orders.clear();
            // The store is written without a log of its own, so that a process takes with it what was
            // not flushed.
            kept.store = Arc::new(kept.store.crashed());
            if let End::PowerCut { seed } = end {
                kept.disk = kept.disk.after_crash(Loss::Random { seed });
                kept.boot += 1;
            }
            kept.running.take()
        };
        drop(running);
    }

    pub(crate) fn boot_id(&self) -> BootId {
        BootId(self.kept().boot)
    }

    pub(crate) fn store(&self) -> Arc<Memory> {
        self.kept().store.clone()
    }

    /// Records that the replica has started.
    pub(crate) fn started(&self, group: Group<Outcome>, state: SharedState) {
        let mut kept = self.kept();
        let running = kept.present();
        running.group = Some(group);
        running.state = Some(state);
    }

    /// Records that the replica has stopped with an error.
    pub(crate) fn failed(&self, failure: Failure) {
        self.kept().failure = Some(failure);
    }
}

/// An error with its causes.
pub(crate) fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        write!(text, ": {error}").expect("writing to a string cannot fail");
        cause = error.source();
    }
    text
}
