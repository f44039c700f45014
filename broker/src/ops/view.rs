//! Read access to this node's replicated state for operations, and notifications of its changes.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use prost::Message as _;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, lite::is_lite, v2};
use raft::{LogClock, LogIndex, LogOffset, Reader};
use tokio::sync::{broadcast, watch};

use super::alarm::Alarm;
use crate::{
    Error,
    command::outcome::Effect,
    delivery::polls::{
        long_poll::SubscriptionKey, pull_waiters::PullWaiters, receive_waiters::ReceiveWaiters,
    },
    kv,
    lite::ops::subscribers::Subscribers,
    state::{State, machine::SharedState},
    users::ops::view::UsersHook,
};

/// Maximum consumer group changes by which an access point may lag.
const GROUP_CHANGES_CAPACITY: usize = 256;

/// Notifies waiters of state changes. `apply` calls it on its own thread.
#[derive(Debug)]
pub struct Signals {
    waiting: Arc<ReceiveWaiters>,
    pub(crate) readers: Arc<PullWaiters>,
    pub(crate) subscribers: Subscribers,
    pub(crate) topics: watch::Sender<u64>,
    pub(crate) groups: broadcast::Sender<ConsumerGroup>,
    pub(crate) live_settings: watch::Sender<u64>,
    pub(crate) users: watch::Sender<u64>,
    pub(crate) on_users: OnceLock<UsersHook>,
    pub(crate) checks: Alarm,
    pub(crate) timers: Alarm,
}

impl Signals {
    /// Creates signals that wake the consumers in `waiting` and `readers`.
    pub fn new(waiting: Arc<ReceiveWaiters>, readers: Arc<PullWaiters>) -> Arc<Self> {
        let topics = watch::Sender::new(0);
        let groups = broadcast::Sender::new(GROUP_CHANGES_CAPACITY);
        let live_settings = watch::Sender::new(0);
        let (checks, timers) = (Alarm::default(), Alarm::default());
        let (users, on_users) = (watch::Sender::new(0), OnceLock::new());
        Arc::new(Signals {
            waiting,
            readers,
            subscribers: Subscribers::default(),
            topics,
            groups,
            live_settings,
            users,
            on_users,
            checks,
            timers,
        })
    }

    /// Dispatches the effects of an apply.
    pub fn notify(&self, effects: &[Effect]) {
        let mut users_changed = false;
        for effect in effects {
            match effect {
                Effect::LiteChanged { group, client, queue } => {
                    self.subscribers.changed(group, client, *queue);
                }
                // Only their subscribers are woken, by the effect above.
                Effect::Appended { queue, .. } | Effect::Visible { queue, .. }
                    if is_lite(*queue) => {}
                Effect::Appended { topic, queue } => {
                    self.waiting.appended(topic);
                    self.readers.wake(topic, *queue);
                }
                Effect::Visible { group, topic, at, .. } => {
                    let subscription =
                        SubscriptionKey { group: group.clone(), topic: topic.clone() };
                    self.waiting.due_at(&subscription, *at);
                }
                Effect::Reset { group, topic, queue, at } => {
                    let subscription =
                        SubscriptionKey { group: group.clone(), topic: topic.clone() };
                    self.waiting.due_at(&subscription, *at);
                    self.readers.wake(topic, *queue);
                }
                Effect::Orphaned { at } => self.checks.due(*at),
                Effect::Scheduled { due } => self.timers.due(*due),
                Effect::TopicChanged { topic } => {
                    self.topics.send_modify(|count| *count += 1);
                    // The topic may be deleted or no longer readable.
                    self.waiting.appended(topic);
                }
                // There may be no receivers.
                Effect::GroupChanged { group } => drop(self.groups.send(group.clone())),
                Effect::LiveSettingChanged => {
                    self.live_settings.send_modify(|count| *count += 1);
                }
                Effect::UsersChanged => users_changed = true,
            }
        }
        if users_changed {
            self.on_users.get().inspect(|hook| hook.run());
            self.users.send_modify(|count| *count += 1);
        }
    }
}

/// The state of this node and the log that it points into.
#[derive(Debug, Clone)]
pub struct View {
    pub(crate) state: SharedState,
    log: Reader,
    pub(crate) signals: Arc<Signals>,
    clock: Arc<LogClock>,
}

impl View {
    /// Creates a view of `state`, whose positions refer to `log`, whose times are those of `clock`,
    /// and whose changes are reported to `signals`.
    pub fn new(
        state: SharedState,
        log: Reader,
        clock: Arc<LogClock>,
        signals: Arc<Signals>,
    ) -> Self {
        View { state, log, signals, clock }
    }

    /// Runs a query. It blocks applying, so it must be short.
    pub(crate) fn read<T>(&self, query: impl FnOnce(&State) -> T) -> T {
        query(&self.state.read())
    }

    /// Log time: the stamp of the last entry applied here.
    pub fn log_time(&self) -> Timestamp {
        self.state.read().log_time()
    }

    /// The current log time, extrapolated from the last stamp. On the leader, anything due by it is
    /// also due for the next entry.
    pub fn now(&self) -> Timestamp {
        self.clock.now(self.log_time())
    }

    /// The clock of the broker group.
    pub fn clock(&self) -> &LogClock {
        &self.clock
    }

    /// Reads and decodes the message at a log position.
    pub fn message(&self, position: LogOffset, len: u32) -> Result<v2::Message, Error> {
        let bytes = self.stored_at(position, len)?;
        v2::Message::decode(bytes).map_err(|error| Error::unreadable(position, len, &error))
    }

    /// Index of the last entry applied, and the digest of the state then.
    pub fn digest(&self) -> (u64, String) {
        let state = self.state.read();
        let applied = state.applied().map_or(0, |log_id| log_id.index.0);
        (applied, state.digest().to_string())
    }

    /// The digest as of the mark in this entry.
    pub fn digest_at(&self, index: LogIndex) -> Option<String> {
        Some(self.state.read().digest_at(index)?.to_string())
    }

    /// Makes the applied state durable, so that the next start has nothing to replay.
    pub fn flush(&self) -> Result<(), kv::Error> {
        self.state.flush()
    }

    /// Starts a flush without waiting for the disk.
    pub fn flush_soon(&self) -> Result<(), kv::Error> {
        self.state.flush_soon()
    }

    /// The feature level of the group.
    pub fn level(&self) -> u32 {
        self.state.read().level()
    }

    /// Reads the encoded message of an entry last seen at `position`, following it if it was
    /// relocated since. `None` if it is no longer retained.
    pub fn message_of(
        &self,
        (topic, queue, offset): (&Topic, QueueId, QueueOffset),
        (position, len): (LogOffset, u32),
    ) -> Result<Option<Bytes>, Error> {
        let failed = match self.stored_at(position, len) {
            Ok(message) => return Ok(Some(message)),
            Err(error) => error,
        };
        match self.entry(topic, queue, offset)? {
            None => Ok(None),
            Some(now) if now.position != position => {
                self.stored_at(now.position, now.len).map(Some)
            }
            Some(_) => Err(failed),
        }
    }

    /// Whether `position` is below the floor. Nothing refers to it any more, so the caller must
    /// look the message up again.
    pub fn is_gone(&self, position: LogOffset) -> bool {
        position < self.state.read().floor()
    }

    /// Reads bytes from the log.
    pub fn stored_at(&self, position: LogOffset, len: u32) -> Result<Bytes, Error> {
        self.log.bytes(position, len).map_err(|error| Error::unreadable(position, len, &error))
    }
}
