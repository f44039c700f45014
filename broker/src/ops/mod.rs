//! What the broker can do: one file an operation, no wire types of answers, no status codes.
//!
//! Each operation looks at the replicated state, proposes a command, and says what became of it.
//! All of them run on the leader; on another node they say so and do nothing.

mod admin;
mod administration;
mod alarm;
mod assemble;
mod classic;
mod consume;
mod delayed;
mod disk;
mod done;
mod groups;
mod lite;
mod live;
mod members;
mod offsets;
mod orphans;
mod queries;
mod queues;
mod quota;
mod runtime;
mod send;
mod send_half;
mod sown;
mod standing;
mod timers;
mod topics;
mod transactions;
mod users;
mod view;

use std::{
    sync::{
        Arc, Mutex, MutexGuard, RwLock,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use commitlog::Bug;
use proto::{BrokerName, Topic, message::Rules};
use raft::{Group, LogOffset, Role};
use tokio::sync::{Semaphore, watch};

pub use admin::{GroupSpec, QueueRange, TopicSpec};
pub use alarm::Alarm;
pub use assemble::Packed;
pub use consume::{
    Acknowledged, Delivered, Delivery, Misplaced, Poll, Pull, Pulled, Taking, invisible_duration,
    polling_time, pulling_time,
};
pub use disk::{Disk, DiskSettings, ReplicaDisk, Space};
pub use offsets::Spot;
pub use orphans::{Asked, Unheard};
pub use queries::{Answer, Found, Query, Question, Track};
pub use send::Sent;
pub use timers::{ListedTimer, ListedTimers, TimerSpan};
pub use transactions::ListedTransaction;
pub use view::{Head, Signals, View};

use crate::{
    Error,
    command::{Command, Outcome, table::level_of},
    config::{Book, Loaded},
    delivery::{Budget, Lanes, Readers, Waiting, plan::Blocks},
    fault::Fault,
    filter::Compiled,
    metrics::Metrics,
    sessions::{Clients, Couriers, HandedOut, classic::ClassicClients},
};

/// Between the answer to a proposal and the caller's deadline: the way back takes time too.
const WAY_BACK: Duration = Duration::from_millis(50);
/// A look-up that takes longer is given up: the caller has a deadline of a few seconds.
pub const LONGEST_LOOK_UP: Duration = Duration::from_secs(3);
/// Stored bytes of a response with several messages: gRPC's default limit, less what delivery adds.
const ANSWER_BYTES: u64 = (4 << 20) - (128 << 10);
/// Round-robin counters; a topic uses the one that its name hashes to.
const TURN_COUNTERS: usize = 1024;
/// More bytes than this are read and digested away from the threads that serve requests.
const INLINE_BYTES: u64 = 1 << 18;
/// The end of the log that was written so recently that it is in memory.
const WARM_BYTES: u64 = 64 << 20;
/// Responses that are read from older parts of the log at a time. Each takes a thread, which keeps
/// a few MiB.
const COLD_READS: usize = 8;
/// Half of the request timeout that clients add to the time they want to wait.
const CLIENT_RESERVE: Duration = Duration::from_millis(1500);
/// The empty answer must arrive before the deadline.
const ANSWER_RESERVE: Duration = Duration::from_millis(100);
/// Answers with messages that no access point has confirmed. Each is of about 40 bytes a message.
const ANSWERS_ON_THEIR_WAY: usize = 32_768;
/// A new group reaches its feature level within a second of its first election.
const LEVEL_TIMEOUT: Duration = Duration::from_millis(1500);
const LEVEL_POLL: Duration = Duration::from_millis(20);
/// A proposal that nobody waits longer for has an unknown outcome.
pub(crate) const LONGEST_PROPOSAL: Duration = Duration::from_secs(30);

/// Settings of the operations.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The group's name.
    pub name: BrokerName,
    /// What others are told this node's address is.
    pub advertised: String,
    /// Everything that the node was set to, for what can be changed while it runs.
    pub book: Book,
    /// Bounds on the disk.
    pub disk: DiskSettings,
    /// Receive calls that wait at a time.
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
    /// Of a node that was set to this, and that others are to reach at `advertised`.
    pub fn new(loaded: Loaded, advertised: String) -> Self {
        let config = &loaded.config;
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
            book: Book::new(loaded),
        }
    }
}

/// What a read sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    /// Everything that was stored before it began.
    Latest,
    /// What this replica has applied.
    Applied,
}

/// How much is kept where topics do not say.
#[derive(Debug, Clone, Copy)]
pub struct RetentionSettings {
    /// How long messages are kept; `None` is for ever.
    pub time: Option<Duration>,
    /// The same for dead letters.
    pub dead_letter_time: Option<Duration>,
    /// Bytes of the log, in whole segments; 0 is without bound.
    pub bytes: u64,
}

/// When producers are asked about transactions that they have not ended.
#[derive(Debug, Clone, Copy)]
pub struct TransactionSettings {
    /// Before the first time, unless the message says otherwise.
    pub timeout: Duration,
    /// Between two times.
    pub check_interval: Duration,
    /// How often; then the transaction is given up.
    pub check_max: u32,
    /// An older transaction is given up, however often it was asked about.
    pub max_age: Duration,
}

/// Settings of the operations that can be changed while they run.
#[derive(Debug, Clone)]
pub struct Tunables {
    /// Create a topic when it is first used.
    pub auto_create_topics: bool,
    /// With so many queues.
    pub auto_create_queues: u32,
    /// Pulls are answered by the replica that is asked.
    pub follower_reads: bool,
    /// Rules for messages.
    pub rules: Rules,
    /// When producers are asked about transactions that they have not ended.
    pub transactions: TransactionSettings,
    /// How much is kept where topics do not say.
    pub retention: RetentionSettings,
    /// Delayed messages that are delivered in a second at most. Not 0.
    pub timers_per_second: u32,
    /// The shortest invisible duration that a receive may ask for.
    pub invisible_min: Duration,
}

/// One replica of a broker group, as the edge sees it.
#[derive(Debug)]
pub struct Broker {
    pub(crate) settings: Settings,
    pub(crate) group: Group<Outcome>,
    pub(crate) view: View,
    pub(crate) waiting: Arc<Waiting>,
    pub(crate) readers: Arc<Readers>,
    pub(crate) lanes: Lanes,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) disk: Disk,
    pub(crate) send_budget: Arc<Budget>,
    pub(crate) receive_budget: Arc<Budget>,
    cold_reads: Arc<Semaphore>,
    pub(crate) filters: Compiled,
    pub(crate) buckets: quota::Buckets,
    pub(crate) couriers: Couriers,
    pub(crate) classic: ClassicClients,
    classic_traffic: queues::ClassicTraffic,
    resumed: consume::Resumed,
    clients: Mutex<Clients>,
    introductions: Mutex<members::Introductions>,
    doubts: Mutex<consume::Doubts>,
    handed_out: Mutex<HandedOut>,
    role: watch::Receiver<Role>,
    /// What is known of messages that wait for their turn.
    pub(crate) blocks: Blocks,
    turns: Box<[AtomicU32]>,
    tunables: RwLock<Arc<Tunables>>,
    stopping: watch::Sender<bool>,
}

impl Broker {
    /// Wires an operation's needs together.
    pub fn new(
        settings: Settings,
        group: Group<Outcome>,
        view: View,
        waiting: Arc<Waiting>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        Arc::new(Broker {
            disk: Disk::new(settings.disk),
            send_budget: Budget::new(settings.send_bytes),
            receive_budget: Budget::new(settings.receive_bytes),
            cold_reads: Arc::new(Semaphore::new(COLD_READS)),
            clients: Mutex::new(Clients::new(settings.clients)),
            introductions: Mutex::default(),
            doubts: Mutex::default(),
            handed_out: Mutex::new(HandedOut::new(ANSWERS_ON_THEIR_WAY)),
            role: group.role(),
            readers: view.readers(),
            lanes: Lanes::default(),
            filters: Compiled::default(),
            buckets: quota::Buckets::default(),
            couriers: Couriers::default(),
            classic: ClassicClients::default(),
            classic_traffic: queues::ClassicTraffic::default(),
            resumed: consume::Resumed::default(),
            blocks: Blocks::default(),
            turns: (0..TURN_COUNTERS).map(|_| AtomicU32::new(0)).collect(),
            tunables: RwLock::new(Arc::new(live::tunables(
                &settings.book.with(&view.live_settings()).config,
            ))),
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

    /// This node's role, and its changes.
    pub fn role(&self) -> watch::Receiver<Role> {
        self.role.clone()
    }

    /// The replicated state of this node, as far as it has come.
    pub fn view(&self) -> &View {
        &self.view
    }

    /// Space on this node's disk.
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Who is connected.
    pub fn clients(&self) -> MutexGuard<'_, Clients> {
        self.clients.lock().expect("no holder panics")
    }

    /// `Ok` while this node leads.
    pub fn leading(&self) -> Result<(), Error> {
        if self.role.borrow().is_leader() { Ok(()) } else { Err(self.elsewhere()) }
    }

    /// `Ok` while this node may answer what takes nothing: it leads, or follows a leader and may
    /// answer as far as it has come.
    pub fn reading(&self) -> Result<Reading, Error> {
        self.reading_as(None)
    }

    /// The same for a caller that says itself what it is content with.
    pub fn reading_as(&self, asked: Option<Reading>) -> Result<Reading, Error> {
        let role = *self.role.borrow();
        let follower_reads = || self.tunables().follower_reads;
        let applied = asked.map_or_else(follower_reads, |asked| asked == Reading::Applied);
        if role.is_leader() {
            Ok(Reading::Latest)
        } else if applied && role.leader.is_some() {
            Ok(Reading::Applied)
        } else {
            Err(self.elsewhere())
        }
    }

    /// Whether what lies there may have to be read from the disk: a thread that serves others must
    /// not wait for that.
    fn is_cold(&self, position: LogOffset) -> bool {
        let end = self.group.log_span().map_or(LogOffset(0), |span| span.end);
        end.0.saturating_sub(position.0) > WARM_BYTES
    }

    /// Reads the messages of a response: here if they are few and in memory, else on another thread.
    async fn read_response<T: Send + 'static>(
        &self,
        (first, bytes): (Option<LogOffset>, u64),
        read: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let permit = match first.is_some_and(|position| self.is_cold(position)) {
            true => Arc::clone(&self.cold_reads).acquire_owned().await.ok(),
            false if bytes <= INLINE_BYTES => return read(),
            false => None,
        };
        gateway::off_thread(move || (read(), permit).0).await
    }

    /// From now on no receive call waits: those that do are answered as empty. Sessions with
    /// access points end.
    pub fn end_waits(&self) {
        self.stopping.send_replace(true);
        self.waiting.call_all();
        self.readers.call_all();
    }

    /// True once [`Broker::end_waits`] was called.
    pub fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    fn elsewhere(&self) -> Error {
        let status = self.group.status();
        let leader = status
            .members
            .iter()
            .find(|member| Some(member.node_id) == status.leader)
            .map(|member| member.client_addr.clone())
            .filter(|address| !address.is_empty());
        Error::NotLeader { leader }
    }

    /// Puts `command` into the log and waits until it is applied here.
    pub(crate) async fn propose(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> Result<Outcome, Error> {
        self.submit(command.encode(), deadline).await
    }

    /// The same for a command that is encoded already. Its place in the order of commands is taken
    /// when the future is first polled.
    pub(crate) async fn submit(
        &self,
        parts: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<Outcome, Error> {
        let (needed, level) = (level_of(parts[0][0]), self.view.level());
        if needed > level {
            return Err(Error::Level { needed, level });
        }
        propose(&self.group, &self.settings.fault, parts, deadline).await
    }

    /// `Ok` on a leader whose group has reached a feature level, or does so within
    /// [`LEVEL_TIMEOUT`].
    async fn await_level(&self, needed: u32) -> Result<(), Error> {
        let until = Instant::now() + LEVEL_TIMEOUT;
        loop {
            self.leading()?;
            let level = self.view.level();
            if level >= needed {
                return Ok(());
            }
            if Instant::now() >= until {
                return Err(Error::Level { needed, level });
            }
            tokio::time::sleep(LEVEL_POLL).await;
        }
    }

    /// Returns once this node's state holds everything that was committed before the call.
    pub(crate) async fn catch_up(&self, deadline: Instant) -> Result<(), Error> {
        if Bug::B05.is_sown() {
            return Ok(());
        }
        Ok(self.group.read_barrier(proposal_deadline(deadline)).await?)
    }

    fn next_turn(&self, topic: &Topic) -> u32 {
        let counter = crc32fast::hash(topic.as_str().as_bytes()) as usize % TURN_COUNTERS;
        self.turns[counter].fetch_add(1, Ordering::Relaxed)
    }
}

async fn propose(
    group: &Group<Outcome>,
    fault: &Fault,
    parts: Vec<Bytes>,
    deadline: Instant,
) -> Result<Outcome, Error> {
    let tag = parts[0][0];
    fault.before(tag).await;
    let outcome = group.propose(parts, proposal_deadline(deadline)).await?;
    fault.after(tag).await;
    match outcome {
        Outcome::Rejected(rejection) => Err(rejection.into()),
        outcome => Ok(outcome),
    }
}

fn proposal_deadline(deadline: Instant) -> Instant {
    let now = Instant::now();
    let left = deadline.saturating_duration_since(now).saturating_sub(WAY_BACK);
    now + left.min(LONGEST_PROPOSAL)
}

/// An outcome that its command cannot have: the state machine and this crate disagree.
pub(crate) fn unexpected(outcome: &Outcome) -> ! {
    panic!("a command returned the outcome of another: {outcome:?}")
}
