//! One replica of a broker group: its role, proposals, reads of its state and log, and wake-ups.

pub mod classic_settings;
pub mod deletion_limits;
pub mod disk;
pub(crate) mod error;
pub(crate) mod guards;
pub(crate) mod incidents;
pub mod level_task;
mod live_settings;
mod message_reader;
pub mod name_servers;
pub(crate) mod propose;
mod reads;
pub mod refusals;
mod regions;
mod response_size;
mod responses;
mod serving_role;
pub mod signals;
pub(crate) mod task;
pub(crate) mod trace_buffer;
pub mod tunables;
pub mod view;

pub(crate) use classic_settings::ClassicSettings;
pub(crate) use disk::{Disk, DiskSettings, space_at};
pub use disk::{ReplicaDisk, Space};
pub use error::Error;
pub(crate) use error::{Bound, ErrorOutcome, LiteError, PlacementError};
pub(crate) use message_reader::MessageReader;
pub(crate) use propose::{MAX_PROPOSAL_WAIT, proposal_deadline, unexpected};
pub(crate) use reads::{MAX_STALENESS, ReadIndexRound};
pub(crate) use response_size::{Limit, ResponseSize};
pub(crate) use responses::ReadSpan;
pub use signals::dispatch::Signals;
pub(crate) use signals::long_poll::SubscriptionKey;
pub(crate) use signals::pull_waiters::PullWaiter;
pub use signals::pull_waiters::PullWaiters;
pub use signals::receive_waiters::ReceiveWaiters;
pub(crate) use signals::subscribers::{Pending, Subscriber};
pub use task::Task;
pub(crate) use tunables::RetentionSettings;
pub use view::log::View;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use gateway_core::capacity::Capacity;
use parking_lot::RwLock;
use proto::{BrokerName, Topic};
use raft::{Group, Role, Status};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use crate::machine::Outcome;
use crate::monitoring::Metrics;
use crate::settings::EffectiveConfig;
use crate::settings::fault::Fault;
use deletion_limits::LimitsInForce;
use guards::Switches;
use incidents::Incidents;
use name_servers::NameServers;
use reads::ReplicaReads;
use refusals::Refusals;
use tunables::Tunables;

/// Timeout of a lookup. Callers have deadlines of a few seconds.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// Bytes of a response with several messages, once decompressed: gRPC's default limit, less what
/// delivery adds.
pub(crate) const RESPONSE_BYTES: u64 = (4 << 20) - (128 << 10);
/// Round-robin counters; a topic uses the one that its name hashes to.
const TURN_COUNTERS: usize = 1024;
/// Maximum concurrent reads of responses from older parts of the log, and of large recent ones.
/// Each occupies a thread, which retains a few MiB.
const READ_THREADS: usize = 8;
/// Half of the request timeout that clients add to their polling time.
pub(crate) const CLIENT_RESERVE: Duration = Duration::from_millis(1500);
/// Margin that lets an empty response arrive before the deadline.
pub(crate) const RESPONSE_RESERVE: Duration = Duration::from_millis(100);

/// Settings of the operations.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The group's name.
    pub name: BrokerName,
    /// This node's advertised address.
    pub advertised: String,
    /// The node's full configuration, on which live settings are overlaid.
    effective: EffectiveConfig,
    /// Disk usage thresholds.
    pub disk: DiskSettings,
    /// Maximum number of waiting long polls.
    pub long_polls: usize,
    /// Bytes of sends in progress.
    pub send_bytes: usize,
    /// Bytes of deliveries in progress.
    pub receive_bytes: usize,
    /// Clients registered.
    pub clients: usize,
    /// For tests.
    pub fault: Fault,
}

impl Settings {
    /// Derives the settings from a node's configuration and its `advertised` address.
    pub fn of(effective: EffectiveConfig, advertised: String) -> Self {
        let config = &effective.config;
        Settings {
            name: config.broker_name.parse().expect("validated"),
            advertised,
            disk: DiskSettings::of(config),
            long_polls: config.limits.long_polls,
            send_bytes: config.limits.send_bytes.bytes(),
            receive_bytes: config.limits.receive_bytes.bytes(),
            clients: config.limits.clients,
            fault: Fault::holding(config.hold().expect("validated")),
            effective,
        }
    }
}

/// The consistency of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadConsistency {
    /// Linearizable: sees everything stored before the read began.
    Latest,
    /// Sees what this replica has applied, which may be stale.
    Applied,
}

/// The parts of a broker that every feature uses: consensus, the state, settings and limits.
#[derive(Debug)]
pub struct Replica {
    pub settings: Settings,
    pub group: Group<Outcome>,
    pub view: View,
    pub waiting: Arc<ReceiveWaiters>,
    pub readers: Arc<PullWaiters>,
    pub metrics: Arc<Metrics>,
    pub disk: Disk,
    pub refusals: Refusals,
    pub name_servers: NameServers,
    pub capacity: Arc<Capacity>,
    cold_reads: Arc<Semaphore>,
    large_reads: Arc<Semaphore>,
    pub(crate) replica_reads: ReplicaReads,
    /// See [`serving_role`].
    pub(crate) role: watch::Receiver<Role>,
    _role_task: JoinSet<()>,
    turns: Box<[AtomicU32]>,
    pub(crate) classic_settings: ClassicSettings,
    tunables: RwLock<Arc<Tunables>>,
    guards: Switches,
    pub(crate) incidents: Incidents,
    limits: watch::Sender<Arc<LimitsInForce>>,
    stopping: watch::Sender<bool>,
}

impl Replica {
    pub fn new(
        settings: Settings,
        group: Group<Outcome>,
        view: View,
        waiting: Arc<ReceiveWaiters>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let effective_config = &settings.effective;
        let merged = effective_config.overridden(&view.live_settings());
        let (role, role_task) = serving_role::watch(&group, &view, &settings.fault);

        let replica = Self {
            disk: Disk::new(settings.disk),
            refusals: Refusals::default(),
            name_servers: NameServers::new(effective_config),
            capacity: Capacity::new(
                settings.long_polls,
                settings.send_bytes,
                settings.receive_bytes,
            ),
            cold_reads: Arc::new(Semaphore::new(READ_THREADS)),
            large_reads: Arc::new(Semaphore::new(READ_THREADS)),
            replica_reads: ReplicaReads::new(merged.config.read.mode),
            role,
            _role_task: role_task,
            readers: view.readers(),
            turns: (0..TURN_COUNTERS).map(|_| AtomicU32::new(0)).collect(),
            classic_settings: ClassicSettings::new(effective_config),
            tunables: RwLock::new(Arc::new(tunables::tunables(&merged.config))),
            guards: Switches::default(),
            incidents: Incidents::default(),
            limits: watch::Sender::default(),
            stopping: watch::Sender::new(false),
            settings,
            group,
            view,
            waiting,
            metrics,
        };
        replica.apply_settings();
        replica
    }

    /// This node's configuration from its flags, files and environment, without the live settings.
    pub fn effective_config(&self) -> &EffectiveConfig {
        &self.settings.effective
    }

    /// The group's name.
    pub fn name(&self) -> &BrokerName {
        &self.settings.name
    }

    /// Watches the role in which this node serves. That of [`Self::group`] may say `Leader` earlier.
    pub fn role(&self) -> watch::Receiver<Role> {
        self.role.clone()
    }

    /// The status of consensus, with the role in which this node serves.
    pub fn status(&self) -> Status {
        let mut status = self.group.status();
        if !self.is_leader() {
            status.role = serving_role::held_back(status.role);
        }
        status
    }

    /// The disk usage monitor.
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    pub fn is_leader(&self) -> bool {
        self.role.borrow().is_leader()
    }

    /// `Ok` while this node is the leader.
    pub fn leading(&self) -> Result<(), Error> {
        if self.is_leader() { Ok(()) } else { Err(self.not_leader()) }
    }

    /// The consistency with which this node may serve reads. Fails unless it is the leader, or
    /// knows a leader and has follower reads enabled.
    pub(crate) fn reading(&self) -> Result<ReadConsistency, Error> {
        self.read_consistency_with(None)
    }

    /// Like [`Self::reading`], but the caller may choose the consistency.
    pub(crate) fn read_consistency_with(
        &self,
        asked: Option<ReadConsistency>,
    ) -> Result<ReadConsistency, Error> {
        let role = *self.role.borrow();
        let follower_reads = || self.tunables().follower_reads;
        let applied = asked.map_or_else(follower_reads, |asked| asked == ReadConsistency::Applied);
        if role.is_leader() {
            Ok(ReadConsistency::Latest)
        } else if applied && role.leader.is_some() {
            Ok(ReadConsistency::Applied)
        } else {
            Err(self.not_leader())
        }
    }

    /// Ends all long polls with an empty response, and prevents new ones from waiting. Closes the
    /// sessions with access points.
    pub fn end_waits(&self) {
        self.stopping.send_replace(true);
        self.waiting.wake_all();
        self.readers.wake_all();
    }

    /// True once [`Self::end_waits`] was called.
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    pub fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    pub(crate) fn not_leader(&self) -> Error {
        let status = self.group.status();
        let leader = status
            .members
            .iter()
            .find(|member| Some(member.node_id) == status.leader)
            .map(|member| member.client_addr.clone())
            .filter(|address| !address.is_empty());
        Error::NotLeader { leader }
    }

    pub(crate) fn next_turn(&self, topic: &Topic) -> u32 {
        let counter = crc32fast::hash(topic.as_str().as_bytes()) as usize % TURN_COUNTERS;
        self.turns[counter].fetch_add(1, Ordering::Relaxed)
    }
}
