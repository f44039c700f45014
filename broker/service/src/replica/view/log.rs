//! Read access to this node's state and log.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use proto::{Timestamp, encoded_message::borrowed::BorrowedMessage, v2};
use raft::{LogClock, LogIndex, LogOffset, Reader};

use crate::machine::{SharedState, State};
use crate::replica::error::Error;
use crate::replica::signals::dispatch::Signals;
use crate::store;
use crate::tier::Tier;

/// The state of this node and the log that it points into.
#[derive(Debug, Clone)]
pub struct View {
    pub(crate) state: SharedState,
    pub(crate) log: Reader,
    pub(crate) signals: Arc<Signals>,
    clock: Arc<LogClock>,
    /// Set if `tier.url` is.
    pub tier: Option<Arc<Tier>>,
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
        View { state, log, signals, clock, tier: None }
    }

    /// Runs a query. It blocks applying, so it must be short. It must not read this view again,
    /// not even [`Self::now`]: that deadlocks if an apply waits in between.
    pub fn read<T>(&self, query: impl FnOnce(&State) -> T) -> T {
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
    pub fn decode_message(&self, position: LogOffset, len: u32) -> Result<v2::Message, Error> {
        let bytes = self.read_bytes(position, len)?;
        v2::Message::decode(bytes).map_err(|error| Error::unreadable(position, len, &error))
    }

    /// Lets `inspect` see the message at a log position.
    pub(crate) fn inspect<T>(
        &self,
        position: LogOffset,
        len: u32,
        inspect: impl FnOnce(&BorrowedMessage<'_>) -> T,
    ) -> Result<T, Error> {
        let bytes = self.read_bytes(position, len)?;
        let message = BorrowedMessage::read(&bytes);
        Ok(inspect(&message.map_err(|error| Error::unreadable(position, len, &error))?))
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
    pub fn flush(&self) -> Result<(), store::Error> {
        self.state.flush()
    }

    /// Starts a flush without waiting for the disk.
    pub fn flush_soon(&self) -> Result<(), store::Error> {
        self.state.flush_soon()
    }

    /// Starts a flush if changes have waited too long for one.
    pub fn flush_if_old(&self) -> Result<(), store::Error> {
        self.state.flush_if_old(self.clock().wall())
    }

    /// The feature level of the group.
    pub fn level(&self) -> u32 {
        self.state.read().level()
    }

    /// Whether `position` is below the floor or in a released segment. Nothing refers to it any
    /// more, so the caller must look the message up again.
    pub fn is_gone(&self, position: LogOffset) -> bool {
        let state = self.state.read();
        position < state.floor() || state.released_segments().covers(&(position..position + 1))
    }

    /// See [`State::is_lost`].
    pub(crate) fn is_lost(&self, position: LogOffset) -> bool {
        self.state.read().queues.is_lost(position)
    }

    /// Reads bytes from the log.
    pub(crate) fn read_bytes(&self, position: LogOffset, len: u32) -> Result<Bytes, Error> {
        if self.is_lost(position) {
            return Err(Error::unreadable(position, len, &"it was lost in a partial restore"));
        }
        self.log.bytes(position, len).map_err(|error| Error::unreadable(position, len, &error))
    }
}
