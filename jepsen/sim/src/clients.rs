//! The clients of one replica, which read and administer through the group's public API.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use broker::Registration;
use broker_service::api::admin::standby::failover_commands;
use broker_state::machine::{Command, Expire, Outcome, QueueEntry, SharedState};
use bytes::{BufMut as _, Bytes, BytesMut};
use jepsen::history::{Call, Entry, Message, Response};
use proto::standby_rpc::{PromoteRequest, SwitchRequest};
use proto::{QueueId, QueueOffset, Timestamp, Topic};
use raft::Regions;
use raft::{Change, ChangeError, Group, ProposeError};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::messages::Serial;
use crate::node::{Node, Request};
use crate::world::World;

pub(crate) const TOPIC: &str = "orders";
const SENDERS: usize = 3;
const READERS: usize = 2;
const CONSUMERS: usize = 2;
/// A client's request timeout.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a membership change. The change continues after it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const EXPIRY_INTERVAL: Duration = Duration::from_millis(200);
/// Messages per read.
const READ_BATCH: usize = 256;

#[derive(Debug, Clone)]
pub(crate) struct Clients {
    pub(crate) node: Arc<Node>,
    group: Group<Outcome>,
    pub(crate) state: SharedState,
    /// The registration with the NameServers, which a graceful stop withdraws.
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

    /// Starts all clients. The future resolves when the replica has stopped on request.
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
        if self.world.plan.all_message_types {
            for _ in 0..CONSUMERS {
                tasks.spawn(self.clone().consume_fifo());
            }
        }
        if self.world.plan.has_backlog() {
            tasks.spawn(self.clone().keep_backlog());
        }
        tasks.spawn(self.clone().expire());
        let (sender, stopped) = oneshot::channel();
        tasks.spawn(self.handle_requests(sender));
        async move {
            // The sender is dropped only together with the replica.
            let _ = stopped.await;
        }
    }

    pub(crate) async fn pause(&self) {
        let limit = self.world.plan.pause_ms;
        sleep(Duration::from_millis(rand::random_range(1..=limit))).await;
    }

    fn is_leader(&self) -> bool {
        self.group.role().borrow().is_leader()
    }

    /// Whether a producer or reader makes a request now. A few requests go to non-leaders.
    pub(crate) fn should_request(&self) -> bool {
        !self.world.closing.load(Ordering::Relaxed) && self.targets_this_node()
    }

    /// The same for a consumer.
    pub(crate) fn should_consume(&self) -> bool {
        !self.world.quiet.load(Ordering::Relaxed) && self.targets_this_node()
    }

    fn targets_this_node(&self) -> bool {
        self.is_leader() || rand::random_ratio(1, 50)
    }

    /// The current log time, as a leader computes it.
    pub(crate) fn now(&self) -> Timestamp {
        self.group.clock().now(self.state.read().log_time())
    }

    pub(crate) async fn propose(&self, command: &Command) -> Result<Outcome, ProposeError> {
        self.group.propose(command.encode(), Instant::now() + TIMEOUT).await
    }

    /// Waits until a read of the local state is linearizable. Returns false on failure.
    pub(crate) async fn read_barrier(&self) -> bool {
        self.group.read_barrier(Instant::now() + TIMEOUT).await.is_ok()
    }

    pub(crate) fn note(&self, event: impl Display) {
        self.world.journal.note(format_args!("node {}", self.node.id), event);
    }

    pub(crate) fn unexpected(&self, operation: impl Display, outcome: &Outcome) {
        self.world.journal.violated(format_args!("unexpected outcome of {operation}: {outcome:?}"));
    }

    /// Checks linearizability: a read sees everything that any client saw before it began.
    async fn read(self) {
        loop {
            self.pause().await;
            if !self.should_request() {
                continue;
            }
            let queue = rand::random_range(0..self.world.plan.queues);
            let known = self.world.ledger.end(queue);
            let recorder = &self.world.recorder;
            let max = recorder.invoke(Call::MaxOffset { key: queue });
            let min = recorder.invoke(Call::MinOffset { key: queue });
            if !self.read_barrier().await {
                continue;
            }
            let stored = self.offsets(queue);
            recorder.ok(max, Response::MaxOffset { offset: stored.end });
            recorder.ok(min, Response::MinOffset { offset: stored.start });
            self.world.journal.count("reads");
            if stored.end < known {
                let node = self.node.id;
                let end = stored.end;
                let violation =
                    format!("stale read: node {node} ends queue {queue} at {end}, not {known}");
                self.world.journal.violated(violation);
            }
            self.world.ledger.read_end(queue, stored.end);
            if stored.is_empty() {
                continue;
            }
            let offset = rand::random_range(stored);
            for (offset, serial) in self.read_batch(queue, offset, 1) {
                self.world.ledger.seen(serial, (queue, offset));
            }
        }
    }

    fn offsets(&self, queue: u32) -> std::ops::Range<u64> {
        let state = self.state.read();
        let stored = state.topic(&self.topic).and_then(|topic| topic.offsets(QueueId(queue)));
        stored.map_or(0..0, |stored| stored.start.0..stored.end.0)
    }

    /// Reads up to `limit` messages from an offset, with their bodies from the log.
    pub(crate) fn read_batch(&self, queue: u32, from: u64, limit: usize) -> Vec<(u64, Serial)> {
        let recorder = &self.world.recorder;
        let invocation = recorder.invoke(Call::Poll { key: queue, from: Some(from), group: None });
        let entries = {
            let state = self.state.read();
            state.scan(&self.topic, QueueId(queue), QueueOffset(from), limit)
        };
        let journal = &self.world.journal;
        let entries = entries.unwrap_or_else(|error| {
            journal.violated(format_args!("queue {queue} cannot be read: {error}"));
            Vec::new()
        });
        let read = entries.iter().filter_map(|entry| Some((entry.offset.0, self.serial(entry)?)));
        let read: Vec<(u64, Serial)> = read.collect();
        // A message may be legitimately unreadable, which the checkers would report as a gap.
        if !read.is_empty() && read.len() == entries.len() {
            let entries =
                read.iter().map(|(offset, serial)| Entry { offset: *offset, id: Message(*serial) });
            let answer = Response::Poll { entries: entries.collect(), corrupt: Vec::new() };
            recorder.ok(invocation, answer);
        }
        read
    }

    /// Reads a queue to its end. Returns its first offset and its messages.
    fn read_all(&self, queue: u32) -> (u64, Vec<Serial>) {
        let start = self.offsets(queue).start;
        let mut serials = Vec::new();
        loop {
            let batch = self.read_batch(queue, start + serials.len() as u64, READ_BATCH);
            if batch.is_empty() {
                return (start, serials);
            }
            for (offset, serial) in batch {
                self.world.ledger.seen(serial, (queue, offset));
                serials.push(serial);
            }
        }
    }

    pub(crate) fn has_gap(&self) -> bool {
        self.group.log_span().is_some_and(|span| self.group.log_bytes() < span.end - span.start)
    }

    fn serial(&self, entry: &QueueEntry) -> Option<Serial> {
        let serial = self.read_body(entry)?;
        self.world.ledger.appeared(serial, entry.visible);
        Some(serial)
    }

    /// Reads and checks the body of a message, and returns its serial number.
    pub(crate) fn read_body(&self, entry: &QueueEntry) -> Option<Serial> {
        let journal = &self.world.journal;
        let bytes = match self.group.reader().bytes(entry.position, entry.len) {
            Ok(bytes) => bytes,
            Err(error) => {
                // The message may have expired since, and its segment been deleted.
                let may_read = !self.node.disk().crashed() && !self.node.may_fail();
                let at = entry.position;
                let is_live = {
                    let state = self.state.read();
                    state.floor() <= at && !state.released_segments().covers(&(at..at + 1))
                };
                if may_read && is_live {
                    journal.violated(format_args!("the message at {at} cannot be read: {error}"));
                }
                return None;
            }
        };
        let serial = bytes.first_chunk().map(|bytes| Serial::from_be_bytes(*bytes))?;
        if bytes != body(serial, self.world.plan.body) {
            journal.violated(format_args!("message {serial} has a corrupt body"));
        }
        Some(serial)
    }

    /// Keeps queues short, as the leader's retention does.
    async fn expire(self) {
        loop {
            sleep(EXPIRY_INTERVAL).await;
            for queue in 0..self.world.plan.queues {
                let to = self.offsets(queue).end.saturating_sub(self.world.plan.retained);
                if self.is_leader() && to > self.offsets(queue).start {
                    // Read them first, so that the audit does not take a pending one for lost.
                    self.read_all(queue);
                    self.world.ledger.expires(queue, to);
                    self.world.ordered.expires(queue, to);
                    let topic = self.topic.clone();
                    let to = QueueOffset(to);
                    let expire = Expire { topic, queue: QueueId(queue), to };
                    // A failure is retried in the next round.
                    let _ = self.propose(&Command::Expire(expire)).await;
                }
            }
        }
    }

    async fn handle_requests(self, stopped: oneshot::Sender<()>) {
        let mut changes = JoinSet::new();
        loop {
            sleep(POLL_INTERVAL).await;
            while changes.try_join_next().is_some() {}
            for request in self.node.take_requests() {
                match request {
                    Request::Transfer => {
                        if let Ok(leader) = self.group.transfer_leader(None).await {
                            self.note(format_args!("transfers leadership to {leader}"));
                            self.world.journal.count("transfers");
                        }
                    }
                    Request::Snapshot => {
                        if let Ok(last) = self.group.make_snapshot().await {
                            self.note(format_args!("creates a snapshot up to {last}"));
                        }
                    }
                    Request::Flush => self.flush(),
                    Request::Change(change) => {
                        changes.spawn(self.clone().change(change));
                    }
                    Request::Switch => drop(changes.spawn(self.clone().switch())),
                    Request::Promote => drop(changes.spawn(self.clone().promote())),
                    Request::Write if self.is_leader() => drop(changes.spawn(self.clone().write())),
                    Request::Write => {}
                    Request::Stop => {
                        self.registration.unregister().await;
                        self.group.shutdown().await;
                        self.flush();
                        // This ends the replica's run.
                        let _ = stopped.send(());
                        return;
                    }
                    Request::Audit => self.audit().await,
                }
            }
        }
    }

    fn flush(&self) {
        if let Err(error) = self.state.flush() {
            let node = self.node.id;
            self.world.journal.violated(format_args!("node {node} failed to flush: {error}"));
        }
    }

    async fn change(self, change: Change) {
        match self.group.change(change.clone(), Instant::now() + CHANGE_TIMEOUT).await {
            Ok(_) => {
                self.world.journal.count("changes");
                self.note(format_args!("{change}: done"));
            }
            Err(ChangeError::NotLeader) => {}
            Err(error) => self.note(format_args!("{change}: {error}")),
        }
    }

    async fn switch(self) {
        match Regions::of(&self.group).switch(SwitchRequest::default()).await {
            Ok(_) => self.world.journal.count("switches"),
            Err(status) => self.note(format_args!("no switch: {}", status.message())),
        }
    }

    async fn promote(self) {
        let request = PromoteRequest { force: true, ..Default::default() };
        let commands = failover_commands();
        match Regions::of(&self.group).promote(request, commands).await {
            Ok(response) => self.note(format_args!("{response:?}")),
            Err(status) => self.note(format_args!("no failover: {}", status.message())),
        }
    }

    async fn write(self) {
        let expire = Expire { topic: self.topic.clone(), queue: QueueId(0), to: QueueOffset(0) };
        // The checks look at the logs, not at the outcome.
        let _ = self.propose(&Command::Expire(expire)).await;
    }

    async fn audit(&self) {
        if !self.read_barrier().await {
            return;
        }
        let recorder = &self.world.recorder;
        let mut stored = BTreeMap::new();
        for queue in 0..self.world.plan.queues {
            let min = recorder.invoke(Call::MinOffset { key: queue });
            let (start, serials) = self.read_all(queue);
            recorder.ok(min, Response::MinOffset { offset: start });
            recorder.drained(queue);
            stored.insert(queue, (start, serials));
        }
        self.world.ledger.audit(&stored);
        self.world.consuming().for_each(|deliveries| deliveries.audit(&stored));
        self.world.journal.count("audits");
    }
}

/// The body of a message, derived from its serial number.
pub(crate) fn body(serial: Serial, max_len: usize) -> Bytes {
    let hash = serial.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let len = 8 + usize::try_from(hash >> 32).expect("32 bits fit") % max_len;
    let mut bytes = BytesMut::with_capacity(len);
    bytes.put_u64(serial);
    bytes.put_bytes(hash.to_be_bytes()[0], len - 8);
    bytes.freeze()
}
