//! A test fixture: a state over an in-memory store, with shorthands for commands.
//!
//! By default the topic is `orders`, the consumer group `audit` and the client `worker`. Time is
//! log time.
#![allow(
    clippy::unwrap_used,
    clippy::new_without_default,
    missing_debug_implementations,
    reason = "only tests use it"
)]

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use commitlog::position::{LogId, LogOffset};
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, v2};
use raft::{Entry, Payload};

use super::table::Command;
use crate::machine::base::{
    AckOutcome, Effect, Granted, Outcome, RecallOutcome, ScheduleResult, TimerId,
};
use crate::machine::catalog::{PutTopic, TopicConfig};
use crate::machine::offsets::commands::ResetTo;
use crate::machine::offsets::{CommitOffset, ResetOffsets};
use crate::machine::pop::Pop;
use crate::machine::pop::commands::Pick;
use crate::machine::queues::{Append, NewMessage};
use crate::machine::state::State;
use crate::machine::subscriptions::{Ack, ChangeInvisible, Handle, Release, Renew};
use crate::machine::timers::commands::DelayedMessage;
use crate::machine::timers::{AppendDelayed, Fire, Recall};
use crate::machine::transactions::commands::Orphan;
use crate::machine::transactions::{
    AppendHalf, CheckTransactions, EndTransaction, Resolver, Verdict,
};
use crate::store;
use crate::store::memory::Memory;

/// The distance between entries, so that each has its own segment.
const SEGMENT: u64 = 1000;

pub struct Script {
    pub state: State,
    kv: Arc<Memory>,
    index: u64,
    now: u64,
    /// The effects of the last command.
    pub effects: Vec<Effect>,
}

pub fn topic() -> Topic {
    "orders".parse().unwrap()
}

pub fn group() -> ConsumerGroup {
    "audit".parse().unwrap()
}

pub fn config(queues: u32, version: u64) -> TopicConfig {
    TopicConfig {
        queues,
        permission: v2::Permission::ReadWrite,
        accepts: vec![v2::MessageType::Normal],
        placement: vec![("broker-a".parse().unwrap(), queues)],
        version,
    }
}

/// A message without tag, keys and dedup id.
pub fn message(body: &'static str) -> NewMessage {
    let bytes = Bytes::from_static(body.as_bytes());
    NewMessage { tag_hash: 0, key_hashes: vec![], dedupe: None, bytes }
}

pub fn delayed(due: u64, message: NewMessage) -> DelayedMessage {
    DelayedMessage { due: Timestamp(due), message }
}

/// The result for a message that has just been given a timer.
pub fn waits(due: u64, number: u64) -> ScheduleResult {
    ScheduleResult::Waits { timer: TimerId { due: Timestamp(due), number }, repeated: false }
}

pub fn handle(granted: &Granted) -> Handle {
    Handle { queue: granted.queue, offset: granted.offset, delivery: granted.delivery }
}

/// A pick of new offsets out of a range.
pub fn pick(queue: u32, range: std::ops::Range<u64>, fresh: &[u64]) -> Pick {
    Pick {
        queue: QueueId(queue),
        from: QueueOffset(range.start),
        to: QueueOffset(range.end),
        fresh: fresh.iter().copied().map(QueueOffset).collect(),
        again: vec![],
    }
}

pub fn pop(client: &str, picks: Vec<Pick>) -> Pop {
    Pop {
        group: group(),
        topic: topic(),
        client: client.parse().unwrap(),
        auto_renew: false,
        invisible_ms: 60_000,
        picks,
    }
}

pub fn append(queue: u32, messages: &[NewMessage]) -> Command {
    let topic = topic();
    let queue = QueueId(queue);
    let messages = messages.to_vec();
    Command::Append(Append { topic, queue, messages })
}

pub fn ack(handles: &[Handle]) -> Command {
    Command::Ack(Ack { group: group(), topic: topic(), handles: handles.to_vec() })
}

pub fn commit(queue: u32, offset: u64) -> Command {
    let group = group();
    let topic = topic();
    let offset = QueueOffset(offset);
    Command::CommitOffset(CommitOffset { group, topic, queue: QueueId(queue), offset })
}

pub fn reset(queues: &[(u32, ResetTo)]) -> Command {
    let queues = queues.iter().map(|(queue, to)| (QueueId(*queue), *to)).collect();
    Command::ResetOffsets(ResetOffsets { group: group(), topic: topic(), queues })
}

pub fn renew(client: &str, queue: u32, invisible_ms: u64) -> Command {
    let group = group();
    let topic = topic();
    let client = client.parse().unwrap();
    let queue = QueueId(queue);
    let trusted_since = Timestamp(0);
    Command::Renew(Renew { group, topic, queue, client, trusted_since, invisible_ms })
}

impl Script {
    /// An empty broker group at time 0.
    pub fn new() -> Self {
        Self::over(Arc::new(Memory::new()))
    }

    fn over(kv: Arc<Memory>) -> Self {
        let state = State::open(Arc::clone(&kv) as Arc<dyn store::Kv>, SEGMENT).unwrap();
        let index = state.applied().map_or(0, |id| id.index.0 + 1);
        let now = state.log_time().0;
        Self { state, kv, index, now, effects: vec![] }
    }

    /// A broker group with the default topic.
    pub fn with_queues(queues: u32) -> Self {
        let mut script = Self::new();
        script.execute(put_topic("orders", config(queues, 1)));
        script
    }

    /// A broker group whose topic has one queue of `count` messages.
    pub fn with_messages(count: usize) -> Self {
        let mut script = Self::with_queues(1);
        script.appends(0, &vec![message("hello"); count]);
        script
    }

    /// The same broker group after a planned restart.
    pub fn restarted(mut self) -> Self {
        self.state.flush().unwrap();
        Self::over(Arc::new(self.kv.crashed()))
    }

    /// Sets log time.
    pub fn at(&mut self, now: u64) -> &mut Self {
        self.now = now;
        self
    }

    pub fn now(&self) -> Timestamp {
        Timestamp(self.now)
    }

    /// Applies one command in an entry of its own; the entry's commands start at 1000 * index.
    pub fn execute(&mut self, command: Command) -> Outcome {
        self.execute_all(vec![command]).remove(0)
    }

    /// Applies several commands in one entry.
    pub fn execute_all(&mut self, commands: Vec<Command>) -> Vec<Outcome> {
        self.applies(commands.into_iter().map(|command| command.encode()))
    }

    fn applies(&mut self, commands: impl IntoIterator<Item = Vec<Bytes>>) -> Vec<Outcome> {
        let mut position = LogOffset(self.index * SEGMENT);
        let mut batch = vec![];
        for command in commands {
            let mut bytes = BytesMut::new();
            command.iter().for_each(|part| bytes.extend_from_slice(part));
            let len = bytes.len() as u64;
            batch.push(raft::Command { position, bytes: bytes.freeze() });
            position = position + len;
        }
        let log_id = LogId::new(1, self.index);
        let entry = Entry { log_id, stamp: self.now, payload: Payload::Batch(batch) };
        self.index += 1;
        let mut applied = self.state.apply_entries(vec![entry]).unwrap();
        self.effects = applied.effects;
        applied.outcomes.remove(0)
    }

    pub fn appends(&mut self, queue: u32, messages: &[NewMessage]) -> Outcome {
        self.execute(append(queue, messages))
    }

    pub fn kv(&self) -> Arc<Memory> {
        Arc::clone(&self.kv)
    }

    /// Appends delayed messages for the first queue.
    pub fn delays(&mut self, messages: &[DelayedMessage]) -> Outcome {
        let topic = topic();
        let queue = QueueId(0);
        let messages = messages.to_vec();
        self.execute(Command::AppendDelayed(AppendDelayed { topic, queue, messages }))
    }

    pub fn delayed(&mut self, messages: &[DelayedMessage]) -> Vec<ScheduleResult> {
        match self.delays(messages) {
            Outcome::Delayed { messages, .. } => messages,
            other => panic!("{other:?}"),
        }
    }

    /// Fires timers, and returns their due times.
    pub fn fires(&mut self, most: u32) -> Vec<u64> {
        match self.execute(Command::Fire(Fire { most })) {
            Outcome::Fired { due, stamp, dropped } => {
                assert_eq!((stamp, dropped), (self.now(), 0));
                due.iter().map(|due| due.0).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    pub fn recalls(&mut self, due: u64, number: u64) -> RecallOutcome {
        let timer = TimerId { due: Timestamp(due), number };
        match self.execute(Command::Recall(Recall { topic: topic(), timer })) {
            Outcome::Recalled(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    pub fn pops(&mut self, pop: Pop) -> Vec<Granted> {
        match self.execute(Command::Pop(pop)) {
            Outcome::Popped { granted } => granted,
            other => panic!("{other:?}"),
        }
    }

    /// Pops every message in a range of the first queue, as the worker.
    pub fn pops_range(&mut self, range: std::ops::Range<u64>) -> Vec<Granted> {
        let fresh: Vec<_> = range.clone().collect();
        self.pops(pop("worker", vec![pick(0, range, &fresh)]))
    }

    pub fn acks(&mut self, handles: &[Handle]) -> Vec<AckOutcome> {
        match self.execute(ack(handles)) {
            Outcome::Acked(outcomes) => outcomes,
            other => panic!("{other:?}"),
        }
    }

    pub fn changes_invisible(&mut self, handle: Handle, invisible_ms: u64) -> Outcome {
        let group = group();
        let topic = topic();
        self.execute(Command::ChangeInvisible(ChangeInvisible {
            group,
            topic,
            handle,
            invisible_ms,
        }))
    }

    pub fn releases(&mut self, client: &str, after_ms: u64) -> Outcome {
        let client = client.parse().unwrap();
        let group = group();
        self.execute(Command::Release(Release { client, group, after_ms }))
    }

    /// Stores a half message as the worker, and returns its transaction number.
    pub fn appends_half(&mut self, message: NewMessage) -> u64 {
        match self.execute(Command::AppendHalf(half(message))) {
            Outcome::HalfAppended { transaction, repeated: false, .. } => transaction,
            other => panic!("{other:?}"),
        }
    }

    /// Ends a transaction as its producer.
    pub fn ends(&mut self, transaction: u64, verdict: Verdict) -> Outcome {
        let by = Resolver::Producer;
        self.execute(Command::EndTransaction(EndTransaction { transaction, verdict, by }))
    }

    /// Records a check of one transaction. The next one is due 30 s later.
    pub fn checks(&mut self, transaction: u64, checks: u32) -> u32 {
        let orphans = vec![Orphan { transaction, checks }];
        let check = CheckTransactions { next_ms: 30_000, orphans };
        match self.execute(Command::CheckTransactions(check)) {
            Outcome::TransactionsChecked { count } => count,
            other => panic!("{other:?}"),
        }
    }

    /// Offsets that are due for another delivery now.
    pub fn due(&self) -> Vec<u64> {
        let due = self.state.due(&group(), &topic(), None, self.now(), usize::MAX);
        due.iter().map(|due| due.offset.0).collect()
    }

    /// Next and committed offset of the group in the first queue, and deliveries in flight.
    pub fn progress(&self) -> (u64, u64, u32) {
        let progress = self.state.progress(&group(), &topic(), QueueId(0)).unwrap();
        (progress.next.0, progress.committed.0, progress.in_flight)
    }
}

/// The worker's half message for the first queue, first checked after 6 s.
pub fn half(message: NewMessage) -> AppendHalf {
    AppendHalf {
        topic: topic(),
        queue: QueueId(0),
        client: "worker".parse().unwrap(),
        first_check_ms: 6_000,
        message,
    }
}

pub fn put_topic(name: &str, config: TopicConfig) -> Command {
    Command::PutTopic(PutTopic { topic: name.parse().unwrap(), config, create_only: false })
}
