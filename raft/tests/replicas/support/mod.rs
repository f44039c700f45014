//! Groups of mock replicas within one process, each on a runtime of its own so that it can be
//! killed.
#![allow(
    dead_code,
    unreachable_pub,
    clippy::print_stderr,
    reason = "each test file uses a part of this, and speaks to whoever runs it"
)]

#[path = "../../../../tests/src/ports.rs"]
mod ports;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, mpsc};
use std::time::{Duration, Instant};

use bytes::{Buf as _, BufMut as _, Bytes};
use raft::{
    Applied, ApplyError, Change, ChangeError, ChangeOutcome, ChangeRefusal, Checkpoint,
    CheckpointError, Config, DiskSpaceCheck, Entry, Error, Group, LogId, LogOffset, NodeId,
    Payload, ProposeError, Refusal, Runtimes, Secret, Spans, StateMachine, Status, Term,
};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// Longer than anything here should take on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// Waits until `condition` returns a value.
pub fn eventually<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < deadline, "never happened: {what}");
        std::thread::park_timeout(Duration::from_millis(2));
    }
}

/// A state machine that counts and digests what it applies, and keeps it in memory only.
#[derive(Debug, Clone, Default)]
pub struct MockStateMachine {
    state: Arc<Mutex<MockState>>,
    pub gate: Gate,
    /// How long each apply takes.
    pub delay: Arc<Mutex<Duration>>,
    /// The disk space check fails until the next checkpoint.
    pub unflushed: Arc<AtomicBool>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MockState {
    pub applied: Applied,
    /// Commands applied, in order, with their positions.
    pub commands: Vec<(LogOffset, Bytes)>,
    pub last_stamp: u64,
    pub digest: u32,
    /// Applying this command fails.
    pub poison: Option<Bytes>,
    /// The position of the last [`FORGET`] command.
    pub floor: LogOffset,
    /// How often the state was replaced.
    pub installed: usize,
}

/// A command that moves the floor to itself.
pub const FORGET: &str = "forget";

/// A command that releases the log before it, except for the segments with a [`KEEP`] command.
pub const RELEASE: &str = "release";
/// The prefix of commands that [`RELEASE`] leaves.
pub const KEEP: &str = "keep";
/// The segment size of groups that purge their logs.
pub const SEGMENT: u64 = 256 << 10;

/// Blocks a state machine while it is closed.
#[derive(Debug, Clone, Default)]
pub struct Gate(Arc<(Mutex<bool>, Condvar)>);

impl Gate {
    pub fn close(&self) {
        *self.0.0.lock().unwrap() = true;
    }

    pub fn open(&self) {
        *self.0.0.lock().unwrap() = false;
        self.0.1.notify_all();
    }

    fn pass(&self) {
        let closed = self.0.0.lock().unwrap();
        let (_open, waited) =
            self.0.1.wait_timeout_while(closed, TIMEOUT, |closed| *closed).unwrap();
        assert!(!waited.timed_out(), "nobody opened the gate");
    }
}

/// The number of a command among all that were applied.
pub type Number = usize;

impl MockStateMachine {
    pub fn state(&self) -> MockState {
        self.state.lock().unwrap().clone()
    }

    pub fn texts(&self) -> Vec<String> {
        let state = self.state.lock().unwrap();
        let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
        state.commands.iter().map(|(_, bytes)| text(bytes)).collect()
    }

    pub fn poison(&self, command: &'static str) {
        self.state.lock().unwrap().poison = Some(Bytes::from_static(command.as_bytes()));
    }
}

impl StateMachine for MockStateMachine {
    type Outcome = Number;

    fn applied(&self) -> Applied {
        self.state.lock().unwrap().applied.clone()
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Vec<Number>>, ApplyError> {
        self.gate.pass();
        let delay = *self.delay.lock().unwrap();
        #[expect(clippy::disallowed_methods, reason = "it stands for slow work")]
        std::thread::sleep(delay);
        let mut state = self.state.lock().unwrap();
        let mut outcomes = Vec::new();
        for entry in entries {
            assert!(entry.stamp >= state.last_stamp, "stamps never go back");
            state.last_stamp = entry.stamp;
            outcomes.push(match entry.payload {
                Payload::Blank => Vec::new(),
                Payload::Membership(bytes) => {
                    state.applied.membership = Some(bytes);
                    Vec::new()
                }
                Payload::Batch(commands) => {
                    let mut numbers = Vec::new();
                    for command in commands {
                        if state.poison.as_ref() == Some(&command.bytes) {
                            if command.bytes.starts_with(b"panic") {
                                drop(state);
                                panic!("poisoned");
                            }
                            return Err(ApplyError::new("poisoned"));
                        }
                        let mut hasher = crc32fast::Hasher::new_with_initial(state.digest);
                        hasher.update(&command.bytes);
                        hasher.update(&command.position.0.to_le_bytes());
                        state.digest = hasher.finalize();
                        if command.bytes == FORGET.as_bytes() {
                            state.floor = command.position;
                        }
                        numbers.push(state.commands.len());
                        state.commands.push((command.position, command.bytes));
                    }
                    numbers
                }
            });
            state.applied.log_id = Some(entry.log_id);
        }
        Ok(outcomes)
    }

    fn floor(&self) -> LogOffset {
        self.state.lock().unwrap().floor
    }

    fn released(&self) -> Spans {
        let state = self.state.lock().unwrap();
        let bases = |prefix: &'static str| {
            let commands = state.commands.iter();
            let found = commands.filter(move |(_, bytes)| bytes.starts_with(prefix.as_bytes()));
            found.map(|(position, _)| LogOffset(position.0 / SEGMENT * SEGMENT))
        };
        let kept: Spans = bases(KEEP).map(|base| base..base + SEGMENT).collect();
        kept.complement_below(bases(RELEASE).max().unwrap_or_default())
    }

    fn room(&self) -> DiskSpaceCheck {
        let unflushed = self.unflushed.clone();
        Box::new(move || !unflushed.load(Ordering::Relaxed))
    }

    fn checkpoint(&self) -> Checkpoint {
        self.unflushed.store(false, Ordering::Relaxed);
        let state = self.state();
        Box::new(move |into| {
            let write = || -> std::io::Result<()> {
                std::fs::create_dir(into)?;
                let mut file = std::fs::File::create(into.join("toy"))?;
                file.write_all(&state.encode())?;
                file.sync_all()
            };
            write().map_err(CheckpointError::new)?;
            Ok(state.applied)
        })
    }

    fn install(&mut self, from: &Path) -> Result<(), ApplyError> {
        let bytes = std::fs::read(from.join("toy")).map_err(ApplyError::new)?;
        let mut state = self.state.lock().unwrap();
        let installed = state.installed + 1;
        *state = MockState { installed, ..MockState::decode(bytes.into()) };
        Ok(())
    }
}

impl MockState {
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let last = self.applied.log_id.expect("something was applied");
        let membership = self.applied.membership.as_ref().expect("somebody belongs to it");
        for number in [last.term.0, last.index.0, self.last_stamp, self.floor.0] {
            out.put_u64(number);
        }
        out.put_u32(self.digest);
        out.put_u32(u32::try_from(membership.len()).unwrap());
        out.put_slice(membership);
        for (position, bytes) in &self.commands {
            out.put_u64(position.0);
            out.put_u32(u32::try_from(bytes.len()).unwrap());
            out.put_slice(bytes);
        }
        out
    }

    fn decode(mut bytes: Bytes) -> MockState {
        let log_id = Some(LogId::new(bytes.get_u64(), bytes.get_u64()));
        let last_stamp = bytes.get_u64();
        let floor = LogOffset(bytes.get_u64());
        let digest = bytes.get_u32();
        let membership = bytes.get_u32() as usize;
        let membership = Some(bytes.split_to(membership));
        let mut commands = Vec::new();
        while bytes.has_remaining() {
            let position = LogOffset(bytes.get_u64());
            let len = bytes.get_u32() as usize;
            commands.push((position, bytes.split_to(len)));
        }
        let applied = Applied { log_id, membership };
        MockState { applied, commands, last_stamp, digest, floor, poison: None, installed: 0 }
    }
}

/// One replica, running or not.
pub struct Node {
    pub config: Config,
    pub machine: MockStateMachine,
    running: Option<(Runtime, Group<Number>)>,
    /// Whether it has a core and a control thread, as a broker does.
    own_threads: bool,
    /// Those two, while it runs.
    threads: Option<[Runtime; 2]>,
}

fn start_threads(count: usize) -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(count).enable_all().build().unwrap()
}

/// Blocks a runtime's only thread until the result is dropped.
fn block(runtime: &Runtime) -> mpsc::SyncSender<()> {
    let (guard, held) = mpsc::sync_channel(0);
    runtime.spawn(async move { held.iter().count() });
    guard.send(()).unwrap();
    guard
}

impl Node {
    pub fn new(config: Config) -> Node {
        Node {
            config,
            machine: MockStateMachine::default(),
            running: None,
            own_threads: false,
            threads: None,
        }
    }

    pub fn id(&self) -> NodeId {
        self.config.node_id
    }

    pub fn try_start(&mut self) -> Result<(), Error> {
        assert!(self.running.is_none(), "already running");
        let runtime = start_threads(2);
        self.threads = self.own_threads.then(|| [1, 1].map(start_threads));
        self.machine = MockStateMachine::default();
        let config = self.config.clone();
        let machine = self.machine.clone();
        let started = match &self.threads {
            None => runtime.block_on(Group::start(config, machine)),
            Some([core, control]) => {
                let runtimes = Runtimes::new(core.handle().clone(), control.handle().clone());
                runtime.block_on(Group::start_on(runtimes, config, machine))
            }
        };
        match started {
            Ok(group) => {
                self.running = Some((runtime, group));
                Ok(())
            }
            Err(error) => {
                runtime.shutdown_timeout(TIMEOUT);
                Err(error)
            }
        }
    }

    pub fn start(&mut self) {
        // Threads of the node that was killed may outlive it by a moment, unlike those of a process.
        let started = eventually("its log is free", || {
            let started = self.try_start();
            (!matches!(started, Err(Error::Log(commitlog::Error::Locked)))).then_some(started)
        });
        started.unwrap();
    }

    pub fn group(&self) -> &Group<Number> {
        &self.running.as_ref().expect("running").1
    }

    pub fn runtime(&self) -> &Runtime {
        &self.running.as_ref().expect("running").0
    }

    pub fn block_core(&self) -> mpsc::SyncSender<()> {
        block(&self.threads.as_ref().expect("own threads")[0])
    }

    pub fn block_control(&self) -> mpsc::SyncSender<()> {
        block(&self.threads.as_ref().expect("own threads")[1])
    }

    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub fn status(&self) -> Status {
        self.group().status()
    }

    /// Stops the node as if its process had been killed, without a graceful shutdown.
    pub fn kill(&mut self) {
        let (runtime, group) = self.running.take().expect("running");
        // Connections and the listener close with the tasks that own them.
        runtime.shutdown_timeout(TIMEOUT);
        for thread in self.threads.take().into_iter().flatten().rev() {
            thread.shutdown_timeout(TIMEOUT);
        }
        drop(group);
    }

    pub fn shutdown(&mut self) {
        let (runtime, group) = self.running.take().expect("running");
        runtime.block_on(group.shutdown());
        drop(group);
        runtime.shutdown_timeout(TIMEOUT);
    }

    pub fn propose(&self, command: &str) -> Result<Number, ProposeError> {
        let parts = vec![Bytes::copy_from_slice(command.as_bytes())];
        let deadline = Instant::now() + Duration::from_secs(10);
        self.runtime().block_on(self.group().propose(parts, deadline))
    }

    pub fn change(&self, change: &Change) -> Result<ChangeOutcome, ChangeError> {
        let deadline = Instant::now() + Duration::from_secs(5);
        self.runtime().block_on(self.group().change(change.clone(), deadline))
    }

    pub fn read_barrier(&self) -> Result<(), ProposeError> {
        let deadline = Instant::now() + Duration::from_secs(5);
        self.runtime().block_on(self.group().read_barrier(deadline))
    }

    /// The fatal error that stopped the node.
    pub fn failure(&self) -> Arc<Error> {
        let failed = async { tokio::time::timeout(TIMEOUT, self.group().failed()).await };
        self.runtime().block_on(failed).expect("the node fails")
    }

    pub fn refusal(&self) -> Refusal {
        match &*self.failure() {
            Error::Refused(refusal) => refusal.clone(),
            other => panic!("failed otherwise: {other:?}"),
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if self.running.is_some() {
            self.kill();
        }
    }
}

/// Replicas of one group, with their data.
pub struct Cluster {
    pub nodes: BTreeMap<u64, Node>,
    pub peers: BTreeMap<NodeId, String>,
    dir: TempDir,
}

impl Cluster {
    /// `size` replicas that are not running yet.
    pub fn new(size: u64) -> Cluster {
        let peers = (1..=size).map(|id| (NodeId(id), free_addr())).collect();
        let mut cluster =
            Cluster { nodes: BTreeMap::new(), peers, dir: tempfile::tempdir().unwrap() };
        for id in 1..=size {
            let node = Node::new(cluster.config(id));
            cluster.nodes.insert(id, node);
        }
        cluster
    }

    /// A running group of `size` with a leader that has reached all of them.
    pub fn running(size: u64) -> Cluster {
        let mut cluster = Cluster::new(size);
        cluster.start_all();
        cluster.converged();
        eventually("the leader is connected to all others", || {
            let leader = NodeId(cluster.leader());
            let members = cluster.nodes[&leader.0].group().replication()?.members;
            let mut others = members.iter().filter(|one| one.member.node_id != leader);
            others.all(|one| one.connected).then_some(())
        });
        cluster
    }

    /// A running group whose nodes have a core and a control thread.
    pub fn on_own_threads(size: u64) -> Cluster {
        let mut cluster = Cluster::new(size);
        cluster.nodes.values_mut().for_each(|node| node.own_threads = true);
        cluster.start_all();
        cluster.converged();
        cluster
    }

    pub fn config(&self, id: u64) -> Config {
        let mut config = Config::new(
            NodeId(id),
            "broker-a",
            self.peers.clone(),
            format!("client-{id}:8081"),
            self.data_dir(id),
        );
        config.segment_size = 16 << 20;
        config
    }

    /// A node configured to join, with every running node as a seed; it is not started yet.
    pub fn joining_node(&mut self, id: u64) -> &mut Node {
        let mut config = self.config(id);
        config.peers = BTreeMap::new();
        config.join = self.running_nodes().map(|node| self.raft_addr(node.id().0)).collect();
        config.listen = Some(free_addr());
        self.nodes.insert(id, Node::new(config));
        self.node(id)
    }

    /// A node's Raft address.
    pub fn raft_addr(&self, id: u64) -> String {
        let config = &self.nodes[&id].config;
        config.listen.clone().unwrap_or_else(|| config.peers[&NodeId(id)].clone())
    }

    /// Makes a change on the current leader, retrying until it succeeds or is refused.
    pub fn change(&self, change: &Change) -> Result<ChangeOutcome, ChangeRefusal> {
        eventually(&format!("{change} ends"), || match self.nodes[&self.leader()].change(change) {
            Ok(changed) => Some(Ok(changed)),
            Err(ChangeError::Refused(refusal)) => Some(Err(refusal)),
            Err(_) => None,
        })
    }

    /// Starts a new node, adds it, and promotes it once it has caught up.
    pub fn grow(&mut self, id: u64) {
        self.add_learner(id);
        self.promote(id);
    }

    pub fn add_learner(&mut self, id: u64) {
        self.joining_node(id).start();
        let addr = self.raft_addr(id);
        let change = Change::AddLearner { node: NodeId(id), raft_addr: addr };
        // It has to introduce itself first.
        eventually("it is added", || self.change(&change).ok());
    }

    pub fn promote(&self, id: u64) {
        let change = Change::Promote { node: NodeId(id) };
        eventually("it has caught up and is promoted", || self.change(&change).ok());
    }

    /// The voters and the learners, according to the leader.
    pub fn membership(&self) -> (Vec<u64>, Vec<u64>) {
        let members = self.nodes[&self.leader()].status().members;
        let (voters, learners): (Vec<_>, Vec<_>) = members.into_iter().partition(|m| m.voter);
        let ids = |list: Vec<raft::Member>| list.iter().map(|m| m.node_id.0).collect();
        (ids(voters), ids(learners))
    }

    pub fn data_dir(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    pub fn wipe(&self, id: u64) {
        remove(&self.data_dir(id));
    }

    pub fn start_all(&mut self) {
        for node in self.nodes.values_mut().filter(|node| !node.is_running()) {
            node.start();
        }
    }

    pub fn kill_all(&mut self) {
        for node in self.nodes.values_mut().filter(|node| node.is_running()) {
            node.kill();
        }
    }

    pub fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    pub fn running_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(|node| node.is_running())
    }

    /// The leader on which all running nodes agree.
    pub fn leader(&self) -> u64 {
        eventually("all running nodes agree on a leader", || self.agreed_leader())
    }

    fn agreed_leader(&self) -> Option<u64> {
        let role = |node: &Node| *node.group().role().borrow();
        let leading = self.running_nodes().filter(|node| role(node).is_leader());
        let leader = leading.max_by_key(|node| role(node).term)?;
        let followed = |node: &Node| {
            (role(node).leader, role(node).term) == (Some(leader.id()), role(leader).term)
        };
        self.running_members(leader).all(followed).then_some(leader.id().0)
    }

    /// The running nodes that are members according to `by`.
    fn running_members(&self, by: &Node) -> impl Iterator<Item = &Node> {
        let members = by.status().members;
        self.running_nodes()
            .filter(move |node| members.iter().any(|member| member.node_id == node.id()))
    }

    pub fn follower(&self) -> u64 {
        self.follower_but(0)
    }

    pub fn follower_but(&self, but: u64) -> u64 {
        let leader = self.leader();
        let mut ids = self.running_nodes().map(|node| node.id().0);
        ids.find(|id| *id != leader && *id != but).unwrap()
    }

    /// Proposes on the current leader until the command is applied. Panics if the outcome is
    /// unknown.
    pub fn propose(&self, command: &str) -> Number {
        eventually("a proposal is accepted", || {
            self.try_propose(command)
                .unwrap_or_else(|(before, now)| panic!("unknown outcome: {before}, then {now}"))
        })
    }

    /// Like [`Cluster::propose`], but proposes again if a leader change leaves the outcome unknown.
    pub fn propose_with_retry(&self, command: &str) -> Number {
        eventually("a proposal is accepted", || match self.try_propose(command) {
            Ok(done) => done,
            Err((before, now)) => {
                assert_ne!(before, now, "an unknown outcome, and nobody else was elected");
                None
            }
        })
    }

    /// `None` if it was not proposed; the terms before and after it if the outcome is unknown.
    fn try_propose(&self, command: &str) -> Result<Option<Number>, (Term, Term)> {
        let node = &self.nodes[&self.leader()];
        let before = node.status().term;
        match node.propose(command) {
            Ok(number) => Ok(Some(number)),
            Err(ProposeError::NotLeader { .. } | ProposeError::Overloaded) => Ok(None),
            Err(ProposeError::Unknown) => Err((before, node.status().term)),
            Err(error) => panic!("{error}"),
        }
    }

    /// Waits until all running nodes have applied the same, and returns it.
    pub fn converged(&self) -> MockState {
        eventually("all running nodes have applied the same", || {
            let leader = &self.nodes[&self.agreed_leader()?];
            let mut states = self.running_members(leader).map(|node| {
                let marks = node.status();
                let settled = marks.applied == marks.last && marks.committed == marks.last;
                settled.then(|| MockState { poison: None, ..node.machine.state() })
            });
            let first = states.next()??;
            states.all(|state| state.as_ref() == Some(&first)).then_some(first)
        })
    }
}

/// An address that stays free until its node listens, and while the node is down.
pub fn free_addr() -> String {
    format!("127.0.0.1:{}", ports::reserve(Ipv4Addr::LOCALHOST.into()))
}

pub fn remove(dir: &Path) {
    std::fs::remove_dir_all(dir).unwrap();
}

pub fn secret(text: &str) -> Option<Secret> {
    Some(Secret::new(text.as_bytes()).unwrap())
}

/// Enables node logs as `RUST_LOG` specifies.
pub fn logging() {
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    // The first test of a process sets it up.
    let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
}
