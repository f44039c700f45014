//! A machine keeps its address, region and settings. Its data and node id change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, fs};

use commitlog::SimDisk;
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use proto::registry::Member;
use proto::standby_rpc::{GetStatusResponse, Replica, Standing, View};
use raft::Regions;
use raft::{Group, NodeId, Role};
use tokio::sync::mpsc::UnboundedSender;

use super::state::State;
use crate::platform::{Hardware, address};

const DISK_DELAY_MS: u64 = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Region {
    /// The group is formed here.
    East,
    West,
}

impl Region {
    pub(super) const BOTH: [Region; 2] = [Region::East, Region::West];

    pub(super) fn of(raft_address: &str) -> Region {
        let is_east = Region::East.numbers().any(|number| address(number) == raft_address);
        if is_east { Region::East } else { Region::West }
    }

    pub(super) fn other(self) -> Region {
        if self == Region::East { Region::West } else { Region::East }
    }

    /// The numbers that its machines can have. The last one is that of the spare.
    pub(super) fn numbers(self) -> RangeInclusive<u64> {
        if self == Region::East { 1..=4 } else { 5..=8 }
    }
}

/// All machines also have `raft.auto_replace`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Settings {
    /// `raft_peers` lists the first machines.
    Founder { peers: u64 },
    /// `join` lists both regions.
    Joiner,
    /// `join` lists both regions, and `raft.standby` is set.
    Standby,
}

/// Everything that a wipe destroys, apart from the files in the machine's directory.
#[derive(Debug)]
pub(super) struct Data {
    pub(super) disk: SimDisk,
    pub(super) state: State,
    /// The state as it survives the end of the process.
    flushed: State,
    /// The ids of all writes that were ever applied to this data.
    pub(super) held: BTreeSet<u64>,
    pub(super) rejoin_seeds: Option<Vec<String>>,
    pub(super) boot: u128,
}

impl Data {
    fn empty() -> Data {
        Data {
            disk: SimDisk::new(),
            state: State::default(),
            flushed: State::default(),
            held: BTreeSet::new(),
            rejoin_seeds: None,
            boot: 1,
        }
    }

    pub(super) fn flush(&mut self) {
        self.flushed = self.state.clone();
    }

    pub(super) fn lose_unflushed_state(&mut self) {
        self.state = self.flushed.clone();
    }
}

#[derive(Debug, Clone)]
pub(super) enum Process {
    Down,
    /// An empty replica stays here until a leader admits it.
    Starting,
    Running {
        group: Group<()>,
        /// The process refreshes it, because a status depends on the clocks of its host.
        status: Arc<GetStatusResponse>,
        /// The process runs these futures.
        calls: UnboundedSender<BoxFuture<'static, ()>>,
    },
    /// It has just stopped by itself.
    Failed(Arc<raft::Error>),
    /// The group has refused it for a good reason, so it needs an empty disk.
    Refused,
}

/// The part of a replica's status that commands change, and writes do not.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Outline {
    standing: Standing,
    role: Role,
    /// Whether each member of the active region votes.
    active: BTreeMap<NodeId, bool>,
    standbys: Vec<NodeId>,
}

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) number: u64,
    pub(super) address: String,
    pub(super) region: Region,
    pub(super) settings: Settings,
    pub(super) dir: PathBuf,
    data: Mutex<Data>,
    process: Mutex<Process>,
}

impl Machine {
    pub(super) fn new(number: u64, settings: Settings, dir: PathBuf) -> Machine {
        let address = address(number);
        let region = Region::of(&address);
        let data = Mutex::new(Data::empty());
        let process = Mutex::new(Process::Starting);
        Machine { number, address, region, settings, dir, data, process }
    }

    pub(super) fn data(&self) -> MutexGuard<'_, Data> {
        self.data.lock()
    }

    pub(super) fn process(&self) -> MutexGuard<'_, Process> {
        self.process.lock()
    }

    pub(super) fn erase(&self) {
        *self.data() = Data::empty();
        if self.dir.exists() {
            fs::remove_dir_all(&self.dir).expect("the simulation owns the directory");
        }
    }

    pub(super) fn is_down(&self) -> bool {
        matches!(*self.process(), Process::Down)
    }

    pub(super) fn group(&self) -> Option<Group<()>> {
        let Process::Running { group, .. } = &*self.process() else { return None };
        Some(group.clone())
    }

    pub(super) fn leads(&self) -> bool {
        self.group().is_some_and(|group| group.role().borrow().is_leader())
    }

    pub(super) fn standing(&self) -> Option<Standing> {
        self.group().map(|group| Regions::of(&group).standing())
    }

    fn status(&self) -> Arc<GetStatusResponse> {
        let Process::Running { status, .. } = &*self.process() else { return Arc::default() };
        status.clone()
    }

    /// Its report on itself, which is empty unless it runs.
    pub(super) fn replica(&self) -> Replica {
        self.status().replica.clone().unwrap_or_default()
    }

    /// Its view of the group, which is empty unless it runs.
    pub(super) fn view(&self) -> View {
        self.status().view.clone().unwrap_or_default()
    }

    pub(super) fn outline(&self) -> Option<Outline> {
        let group = self.group()?;
        let regions = Regions::of(&group);
        let raft::Status { role, members, .. } = group.status();
        let active = members.iter().map(|member| (member.node_id, member.voter)).collect();
        Some(Outline { standing: regions.standing(), role, active, standbys: regions.standbys() })
    }

    pub(super) fn describe(&self) -> String {
        if self.group().is_none() {
            return format!("{:?}", self.process());
        }

        let replica = self.replica();
        let last = replica.last.unwrap_or_default();
        let view = self.view();
        format!(
            "node {}, {:?}{}{}, term {}, last {}/{}, active [{}], standbys [{}]",
            replica.node_id,
            replica.standing(),
            if self.leads() { ", leader" } else { "" },
            if replica.is_waiting { ", waiting" } else { "" },
            replica.term,
            last.term,
            last.index,
            list(&view.active),
            list(&view.standbys),
        )
    }
}

/// A star marks a voter.
fn list(members: &[Member]) -> String {
    let describe = |member: &Member| {
        let host = member.raft_address.split(':').next().unwrap_or_default();
        let star = if member.voter { "*" } else { "" };
        format!("{}{star}@{}", member.node_id, host.trim_start_matches("node-"))
    };
    members.iter().map(describe).collect::<Vec<_>>().join(" ")
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}@{}", self.region, self.number)
    }
}

impl Hardware for Machine {
    fn number(&self) -> u64 {
        self.number
    }

    fn log_disk(&self) -> SimDisk {
        self.data().disk.clone()
    }

    fn disk_delay_ms(&self) -> u64 {
        DISK_DELAY_MS
    }
}
