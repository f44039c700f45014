//! One replica of a broker group: the components that operations share, and its role.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, RwLock,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use gateway::capacity::{Budget, Capacity};
use proto::{BrokerName, Topic};
use raft::{Group, Role};
use tokio::sync::{Semaphore, watch};

use super::{commands::outcome::Outcome, fault::Fault, view::View};
use crate::{
    Error,
    clients::ops::{
        activity::ConsumerActivity, announce_period, channels::ClientChannels,
        classic_registry::ClassicClients, registry::Clients,
    },
    delivery::{
        filter::cache::FilterCache,
        ops::{
            ack_merger::AckMerger, cutoffs, receipts::Receipts, reservations::Reservations,
            unconfirmed::UnconfirmedDeliveries,
        },
        plan::message_groups::MessageGroupCache,
        polls::{
            current_filters::CurrentFilters, pull_waiters::PullWaiters,
            receive_waiters::ReceiveWaiters,
        },
        replica_reads::rounds::ReplicaReads,
    },
    node::{
        config::EffectiveConfig,
        disk::{Disk, DiskSettings},
        metrics::registry::Metrics,
    },
    offsets::ops::{deferred::DeferredCommits, pulled::PullOffsets, resumed},
    quotas::ops::buckets,
    settings::ops::{
        classic::ClassicSettings,
        tunables::{self, Tunables},
    },
    topics::ops::traffic,
    traffic::{ops::Recorder, samples::Samples},
};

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
/// Maximum responses with messages that no access point has confirmed yet. Each takes about 40
/// bytes per message.
const MAX_UNCONFIRMED_RESPONSES: usize = 32_768;

/// Settings of the operations.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The group's name.
    pub name: BrokerName,
    /// This node's advertised address.
    pub advertised: String,
    /// The node's full configuration, on which live settings are overlaid.
    pub book: EffectiveConfig,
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
    pub(crate) fn of(book: EffectiveConfig, advertised: String) -> Self {
        let config = &book.config;
        Settings {
            name: config.broker_name.parse().expect("validated"),
            advertised,
            disk: DiskSettings {
                high: config.log.disk_high,
                full: config.log.disk_full,
                reserve: config.log.disk_reserve.0,
            },
            long_polls: config.limits.long_polls,
            send_bytes: config.limits.send_bytes.bytes(),
            receive_bytes: config.limits.receive_bytes.bytes(),
            clients: config.limits.clients,
            fault: Fault::holding(config.hold().expect("validated")),
            book,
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

/// One replica of a broker group: the entry point for all operations.
#[derive(Debug)]
pub struct Broker {
    pub(crate) settings: Settings,
    pub(crate) group: Group<Outcome>,
    pub(crate) view: View,
    pub(crate) waiting: Arc<ReceiveWaiters>,
    pub(crate) readers: Arc<PullWaiters>,
    pub(crate) reservations: Reservations,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) recorder: Recorder,
    pub(crate) samples: Samples,
    pub(crate) activity: ConsumerActivity,
    pub(crate) pulled: PullOffsets,
    pub(crate) deferred_commits: DeferredCommits,
    pub(crate) disk: Disk,
    pub(crate) ack_merger: Arc<AckMerger>,
    pub(crate) send_budget: Arc<Budget>,
    pub(crate) capacity: Arc<Capacity>,
    pub(super) cold_reads: Arc<Semaphore>,
    pub(super) large_reads: Arc<Semaphore>,
    pub(crate) replica_reads: ReplicaReads,
    pub(crate) filters: FilterCache,
    pub(crate) current_filters: CurrentFilters,
    pub(crate) receipts: Mutex<Receipts>,
    pub(crate) buckets: buckets::Buckets,
    pub(crate) client_channels: ClientChannels,
    pub(crate) classic: ClassicClients,
    /// Set at start-up, unless `auth.mode` is off.
    pub(crate) authorizer: std::sync::OnceLock<Arc<gateway::auth::Authorizer>>,
    pub(crate) classic_traffic: traffic::ClassicTraffic,
    pub(crate) resumed: resumed::Resumed,
    pub(crate) clients: Mutex<Clients>,
    pub(crate) announce_period: Mutex<announce_period::AnnouncePeriod>,
    pub(crate) confirmation_cutoffs: Mutex<cutoffs::ConfirmationCutoffs>,
    pub(crate) unconfirmed: Mutex<UnconfirmedDeliveries>,
    pub(crate) role: watch::Receiver<Role>,
    /// Cached message groups of FIFO messages that await delivery.
    pub(crate) blocks: MessageGroupCache,
    turns: Box<[AtomicU32]>,
    pub(crate) classic_settings: ClassicSettings,
    pub(crate) tunables: RwLock<Arc<Tunables>>,
    stopping: watch::Sender<bool>,
}

impl Broker {
    /// Creates a broker from its dependencies.
    pub fn new(
        settings: Settings,
        group: Group<Outcome>,
        view: View,
        waiting: Arc<ReceiveWaiters>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        let merged = settings.book.overridden(&view.live_settings());
        Arc::new(Broker {
            disk: Disk::new(settings.disk),
            ack_merger: Arc::default(),
            send_budget: Budget::new(settings.send_bytes),
            capacity: Capacity::new(
                settings.long_polls,
                settings.send_bytes,
                settings.receive_bytes,
            ),
            cold_reads: Arc::new(Semaphore::new(READ_THREADS)),
            large_reads: Arc::new(Semaphore::new(READ_THREADS)),
            replica_reads: ReplicaReads::new(merged.config.read.mode),
            clients: Mutex::new(Clients::new(settings.clients)),
            announce_period: Mutex::default(),
            confirmation_cutoffs: Mutex::default(),
            unconfirmed: Mutex::new(UnconfirmedDeliveries::new(MAX_UNCONFIRMED_RESPONSES)),
            role: group.role(),
            readers: view.readers(),
            reservations: Reservations::default(),
            recorder: Recorder::default(),
            samples: Samples::default(),
            activity: ConsumerActivity::default(),
            pulled: PullOffsets::default(),
            deferred_commits: DeferredCommits::default(),
            filters: FilterCache::default(),
            current_filters: CurrentFilters::default(),
            receipts: Mutex::default(),
            buckets: buckets::Buckets::default(),
            client_channels: ClientChannels::default(),
            classic: ClassicClients::default(),
            authorizer: std::sync::OnceLock::new(),
            classic_traffic: traffic::ClassicTraffic::default(),
            resumed: resumed::Resumed::default(),
            blocks: MessageGroupCache::default(),
            turns: (0..TURN_COUNTERS).map(|_| AtomicU32::new(0)).collect(),
            classic_settings: ClassicSettings::new(&settings.book),
            tunables: RwLock::new(Arc::new(tunables::tunables(&merged.config))),
            stopping: watch::Sender::new(false),
            settings,
            group,
            view,
            waiting,
            metrics,
        })
    }

    /// The group's name.
    pub fn name(&self) -> &BrokerName {
        &self.settings.name
    }

    /// Watches this node's role.
    pub fn role(&self) -> watch::Receiver<Role> {
        self.role.clone()
    }

    /// The replicated state, as far as this node has applied it.
    pub fn view(&self) -> &View {
        &self.view
    }

    /// The disk usage monitor.
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// The registry of connected clients.
    pub fn clients(&self) -> MutexGuard<'_, Clients> {
        self.clients.lock().expect("no holder panics")
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.role.borrow().is_leader()
    }

    /// `Ok` while this node is the leader.
    pub fn leading(&self) -> Result<(), Error> {
        if self.is_leader() { Ok(()) } else { Err(self.not_leader()) }
    }

    /// The consistency with which this node may serve reads. Fails unless it is the leader, or
    /// knows a leader and has follower reads enabled.
    pub fn reading(&self) -> Result<ReadConsistency, Error> {
        self.read_consistency_with(None)
    }

    /// Like [`Self::reading`], but the caller may choose the consistency.
    pub fn read_consistency_with(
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

    /// True once [`Broker::end_waits`] was called.
    pub fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    pub(crate) fn is_stopping(&self) -> bool {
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
