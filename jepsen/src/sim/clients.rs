//! The clients of one replica, which read and administer through the group's public API.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use broker::command::{Command, Expire, Outcome};
use broker::registration::Registration;
use broker::state::{QueueEntry, SharedState};
use bytes::{BufMut as _, Bytes, BytesMut};
use jepsen::history::{Answer, Call, Entry, Message};
use proto::{QueueId, QueueOffset, Timestamp, Topic};
use raft::{Change, ChangeError, Group, ProposeError};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::messages::Serial;
use crate::node::{Node, Order};
use crate::world::World;

pub(crate) const TOPIC: &str = "orders";
const SENDERS: usize = 3;
const READERS: usize = 2;
const CONSUMERS: usize = 2;
/// How long a client waits for an answer.
pub(crate) const PATIENCE: Duration = Duration::from_secs(1);
/// How long an operator waits for a change of the membership, which goes on all the same.
const CHANGE_PATIENCE: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// How often the oldest messages expire.
const EXPIRE_EVERY: Duration = Duration::from_millis(200);
/// Messages looked at together.
const PAGE: usize = 256;

#[derive(Debug, Clone)]
pub(crate) struct Clients {
    pub(crate) node: Arc<Node>,
    group: Group<Outcome>,
    pub(crate) state: SharedState,
    /// With the NameServers, which are told when the replica stops.
    registration: Registration,
    pub(crate) world: World,
    pub(crate) topic: Topic,
}

impl Clients {
    pub(crate) fn new(
        node: Arc<Node>,
        group: Group<Outcome>,
        state: SharedState,
        registration: Registration,
        world: World,
    ) -> Clients {
        let topic = TOPIC.parse().expect("a valid name");
        Clients { node, group, state, registration, world, topic }
    }

    /// Starts all of them. Resolves when the replica was told to stop, and has.
    pub(crate) fn spawn(self, tasks: &mut JoinSet<()>) -> impl Future<Output = ()> + use<> {
        for _ in 0..SENDERS {
            tasks.spawn(self.clone().send());
        }
        for _ in 0..READERS {
            tasks.spawn(self.clone().read());
        }
        for _ in 0..CONSUMERS {
            tasks.spawn(self.clone().consume());
        }
        if self.world.plan.promises {
            for _ in 0..CONSUMERS {
                tasks.spawn(self.clone().consume_in_order());
            }
        }
        tasks.spawn(self.clone().expire());
        let (sender, stopped) = oneshot::channel();
        tasks.spawn(self.obey(sender));
        async move {
            // The sender goes only with the whole replica.
            let _ = stopped.await;
        }
    }

    pub(crate) async fn pause(&self) {
        let most = self.world.plan.pause_ms;
        sleep(Duration::from_millis(rand::random_range(1..=most))).await;
    }

    pub(crate) fn group(&self) -> &Group<Outcome> {
        &self.group
    }

    fn leads(&self) -> bool {
        self.group.role().borrow().is_leader()
    }

    /// Whether a client asks now: now and then it asks a replica that does not lead.
    pub(crate) fn asks(&self) -> bool {
        !self.world.closing.load(Ordering::Relaxed) && self.tries()
    }

    /// The same for who consumes.
    pub(crate) fn consumes(&self) -> bool {
        !self.world.quiet.load(Ordering::Relaxed) && self.tries()
    }

    fn tries(&self) -> bool {
        self.leads() || rand::random_ratio(1, 50)
    }

    /// Log time, as a leader has it.
    pub(crate) fn now(&self) -> Timestamp {
        self.group.clock().now(self.state.read().log_time())
    }

    pub(crate) async fn propose(&self, command: &Command) -> Result<Outcome, ProposeError> {
        self.group.propose(command.encode(), Instant::now() + PATIENCE).await
    }

    /// What was known to anybody before a read began has to be seen by it.
    async fn read(self) {
        loop {
            self.pause().await;
            if !self.asks() {
                continue;
            }
            let queue = rand::random_range(0..self.world.plan.queues);
            let known = self.world.ledger.end(queue);
            let recorder = &self.world.recorder;
            let max = recorder.asks(Call::MaxOffset { key: queue });
            let min = recorder.asks(Call::MinOffset { key: queue });
            if self.group.read_barrier(Instant::now() + PATIENCE).await.is_err() {
                continue;
            }
            let held = self.held(queue);
            recorder.answered(max, Answer::MaxOffset { offset: held.end });
            recorder.answered(min, Answer::MinOffset { offset: held.start });
            self.world.journal.count("reads");
            if held.end < known {
                let (node, end) = (self.node.id, held.end);
                let what =
                    format!("node {node} reads queue {queue} up to {end}, {known} was known");
                self.world.journal.violated(what);
            }
            self.world.ledger.read_end(queue, held.end);
            if held.is_empty() {
                continue;
            }
            let offset = rand::random_range(held);
            for (offset, serial) in self.page(queue, offset, 1) {
                self.world.ledger.seen(serial, (queue, offset));
            }
        }
    }

    fn held(&self, queue: u32) -> std::ops::Range<u64> {
        let state = self.state.read();
        let held = state.topic(&self.topic).and_then(|topic| topic.offsets(QueueId(queue)));
        held.map_or(0..0, |held| held.start.0..held.end.0)
    }

    /// Messages from an offset on, with their bodies from the log.
    pub(crate) fn page(&self, queue: u32, from: u64, most: usize) -> Vec<(u64, Serial)> {
        let recorder = &self.world.recorder;
        let asked = recorder.asks(Call::Poll { key: queue, from: Some(from), group: None });
        let entries = {
            let state = self.state.read();
            state.scan(&self.topic, QueueId(queue), QueueOffset(from), most)
        };
        let journal = &self.world.journal;
        let entries = entries.unwrap_or_else(|error| {
            journal.violated(format_args!("queue {queue} cannot be read: {error}"));
            Vec::new()
        });
        let read = entries.iter().filter_map(|entry| Some((entry.offset.0, self.serial(entry)?)));
        let read: Vec<(u64, Serial)> = read.collect();
        // What could not be read has a reason here, and would be a hole there.
        if !read.is_empty() && read.len() == entries.len() {
            let entries =
                read.iter().map(|(offset, serial)| Entry { offset: *offset, id: Message(*serial) });
            let answer = Answer::Poll { entries: entries.collect(), corrupt: Vec::new() };
            recorder.answered(asked, answer);
        }
        read
    }

    /// The first offset of a queue, and all messages from there on.
    fn look_at_all(&self, queue: u32) -> (u64, Vec<Serial>) {
        let start = self.held(queue).start;
        let mut serials = Vec::new();
        loop {
            let page = self.page(queue, start + serials.len() as u64, PAGE);
            if page.is_empty() {
                return (start, serials);
            }
            for (offset, serial) in page {
                self.world.ledger.seen(serial, (queue, offset));
                serials.push(serial);
            }
        }
    }

    fn serial(&self, entry: &QueueEntry) -> Option<Serial> {
        let journal = &self.world.journal;
        let bytes = match self.group.reader().bytes(entry.position, entry.len) {
            Ok(bytes) => bytes,
            Err(error) => {
                // It may have expired since, and its segment have gone.
                let may_read = !self.node.disk().crashed() && !self.node.has_reason_to_stop();
                if may_read && self.state.read().floor() <= entry.position {
                    let at = entry.position;
                    journal.violated(format_args!("the message at {at} cannot be read: {error}"));
                }
                return None;
            }
        };
        let serial = bytes.first_chunk().map(|bytes| Serial::from_be_bytes(*bytes))?;
        if bytes != body(serial, self.world.plan.body) {
            journal.violated(format_args!("message {serial} has other bytes than were sent"));
        }
        self.world.ledger.appeared(serial, entry.visible);
        Some(serial)
    }

    /// Keeps queues short, as the leader's retention does.
    async fn expire(self) {
        loop {
            sleep(EXPIRE_EVERY).await;
            for queue in 0..self.world.plan.queues {
                let to = self.held(queue).end.saturating_sub(self.world.plan.kept);
                if self.leads() && to > self.held(queue).start {
                    // What was promised may be among it.
                    self.look_at_all(queue);
                    self.world.ledger.expires(queue, to);
                    self.world.ordered.expires(queue, to);
                    let (topic, to) = (self.topic.clone(), QueueOffset(to));
                    let expire = Expire { topic, queue: QueueId(queue), to };
                    // What is not done now is done the next time.
                    let _ = self.propose(&Command::Expire(expire)).await;
                }
            }
        }
    }

    async fn obey(self, stopped: oneshot::Sender<()>) {
        let who = format!("node {}", self.node.id);
        let mut changes = JoinSet::new();
        loop {
            sleep(LOOK_EVERY).await;
            while changes.try_join_next().is_some() {}
            for order in self.node.take_orders() {
                match order {
                    Order::Transfer => {
                        if let Ok(leader) = self.group.transfer_leader(None).await {
                            self.world.journal.note(&who, format_args!("hands over to {leader}"));
                            self.world.journal.count("transfers");
                        }
                    }
                    Order::Snapshot => {
                        if let Ok(last) = self.group.make_snapshot().await {
                            let what = format_args!("makes a snapshot up to {last}");
                            self.world.journal.note(&who, what);
                        }
                    }
                    Order::Flush => {
                        if let Err(error) = self.state.flush() {
                            self.world.journal.violated(format_args!("{who} flushes: {error}"));
                        }
                    }
                    Order::Change(change) => {
                        changes.spawn(self.clone().change(change));
                    }
                    Order::Stop => {
                        self.registration.unregister().await;
                        self.group.shutdown().await;
                        if let Err(error) = self.state.flush() {
                            self.world.journal.violated(format_args!("{who} flushes: {error}"));
                        }
                        // The replica ends with this.
                        let _ = stopped.send(());
                        return;
                    }
                    Order::Audit => self.audit().await,
                }
            }
        }
    }

    async fn change(self, change: Change) {
        let made = self.group.change(change.clone(), Instant::now() + CHANGE_PATIENCE).await;
        let what = match made {
            Ok(_) => {
                self.world.journal.count("changes");
                format!("{change}: done")
            }
            Err(ChangeError::NotLeader) => return,
            Err(error) => format!("{change}: {error}"),
        };
        self.world.journal.note(format_args!("node {}", self.node.id), what);
    }

    async fn audit(&self) {
        if self.group.read_barrier(Instant::now() + PATIENCE).await.is_err() {
            return;
        }
        let recorder = &self.world.recorder;
        let mut held = BTreeMap::new();
        for queue in 0..self.world.plan.queues {
            let min = recorder.asks(Call::MinOffset { key: queue });
            let (start, serials) = self.look_at_all(queue);
            recorder.answered(min, Answer::MinOffset { offset: start });
            recorder.drained(queue);
            held.insert(queue, (start, serials));
        }
        self.world.ledger.audit(&held);
        self.world.consuming().for_each(|deliveries| deliveries.audit(&held));
        self.world.journal.count("audits");
    }
}

/// What a message looks like, by its number alone.
pub(crate) fn body(serial: Serial, longest: usize) -> Bytes {
    let scattered = serial.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let len = 8 + usize::try_from(scattered >> 32).expect("32 bits fit") % longest;
    let mut bytes = BytesMut::with_capacity(len);
    bytes.put_u64(serial);
    bytes.put_bytes(scattered.to_be_bytes()[0], len - 8);
    bytes.freeze()
}
