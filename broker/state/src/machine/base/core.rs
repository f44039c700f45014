//! The part of the state that every command uses.

use std::sync::Arc;

use commitlog::position::{LogIndex, LogOffset};
use proto::Timestamp;

use super::{level, limits::Limits, outcome::Effect, send_total::SendTotal};
use crate::store::{self, Batch, Kv};

/// Thresholds at which the store is flushed. They bound the replay after a crash, which must take
/// well under 0.6 s even if the last flush did not complete, and the memory of the store.
pub(crate) mod flush_after {
    /// Log time, since a quiet broker would reach the other thresholds only after months. Until a
    /// flush, the store keeps every deleted record and every version of a changed one.
    pub(crate) const TIME: std::time::Duration = std::time::Duration::from_mins(5);
    /// Deletions of long ranges, all of which the store sorts again after each.
    pub(crate) const RANGE_DELETIONS: usize = 1024;
    /// Messages appended, delivered or acknowledged.
    pub(crate) const WORK: usize = 65_536;
    /// Bytes of commands that a replay has to read.
    pub(crate) const LOG_BYTES: usize = 64 << 20;
    /// Bytes written to the store, which stay in memory until the flush.
    pub(crate) const STORE_BYTES: usize = 12 << 20;
    /// The limit on unflushed store bytes while the disk has no space for a flush. Including the
    /// store's per-record overhead, it stays below the size at which the store flushes on its own.
    pub(crate) const MAX_STORE_BYTES: usize = 2 * STORE_BYTES;
}

/// The store, log time, and the changes that the store does not have yet.
#[derive(Debug)]
pub(crate) struct Core {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) limits: Limits,
    /// Log time.
    pub(crate) stamp: Timestamp,
    /// The feature level.
    pub(crate) level: u32,
    pub(crate) batch: Batch,
    /// Messages appended, delivered or acknowledged since the last write.
    pub(crate) work: usize,
    /// Some change must be in the store when `apply` returns.
    pub(crate) write_now: bool,
    /// The log time of the last write.
    pub(crate) since: Timestamp,
    /// The effects of the current call of `apply`.
    pub(crate) effects: Vec<Effect>,
    /// The id of the command that is being applied.
    pub(crate) command: u64,
    pub(crate) unflushed: Unflushed,
    /// Messages stored for producers since the state was loaded. Only for statistics.
    pub(crate) sent_messages: u64,
    pub(crate) send_total: SendTotal,
}

impl Core {
    pub(crate) fn new(kv: Arc<dyn Kv>, limits: Limits, stamp: Timestamp, level: u32) -> Self {
        Self {
            kv,
            limits,
            stamp,
            level,
            batch: Batch::default(),
            work: 0,
            write_now: false,
            since: Timestamp::default(),
            effects: Vec::new(),
            command: 0,
            unflushed: Unflushed::default(),
            sent_messages: 0,
            send_total: SendTotal::default(),
        }
    }

    /// Counts messages that are stored for a producer.
    pub(crate) fn count_sent(&mut self, messages: u64) {
        self.sent_messages += messages;
        self.count_served(messages);
    }

    /// Counts messages that show that this region has served, but that are no loss in a failover.
    pub(crate) fn count_served(&mut self, messages: u64) {
        if self.level >= level::SEND_TOTAL {
            self.send_total.count += messages;
            self.send_total.last = self.stamp;
        }
    }

    /// Writes the batch to the store. After an error it stays pending.
    pub(crate) fn write_batch(&mut self) -> Result<(), store::Error> {
        if self.batch.range_deletions() == 0 {
            self.kv.write(&self.batch)?;
        } else {
            let batch = self.batch.without_short_ranges(&*self.kv)?;
            self.kv.write(&batch)?;
            self.unflushed.store_bytes += batch.size().saturating_sub(self.batch.size());
            self.unflushed.range_deletions += batch.range_deletions();
        }
        self.batch.clear();
        Ok(())
    }
}

/// The amount written since the last flush.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Unflushed {
    pub(crate) work: usize,
    pub(crate) log_bytes: usize,
    pub(crate) store_bytes: usize,
    pub(crate) range_deletions: usize,
    /// The log time of the first entry.
    pub(crate) since: Option<Timestamp>,
}

impl Unflushed {
    /// Makes the next write start a flush.
    pub(crate) fn request_flush(&mut self) {
        self.work = self.work.max(flush_after::WORK);
    }

    pub(crate) fn needs_flush(self) -> bool {
        self.work >= flush_after::WORK
            || self.log_bytes >= flush_after::LOG_BYTES
            || self.store_bytes >= flush_after::STORE_BYTES
            || self.range_deletions >= flush_after::RANGE_DELETIONS
    }

    pub(crate) fn is_old(self, now: Timestamp) -> bool {
        self.since.is_some_and(|since| since.plus(flush_after::TIME) <= now)
    }

    pub(crate) fn exceeds_limit(self) -> bool {
        self.store_bytes >= flush_after::MAX_STORE_BYTES
    }
}

/// The log index, time and id of the command that is being applied.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ApplyContext {
    /// The entry that contains the command.
    pub(crate) index: LogIndex,
    /// Log time.
    pub(crate) stamp: Timestamp,
    /// Unique to the command, and the id of the deliveries that it makes.
    pub(crate) delivery: u64,
    /// Where its bytes end in the log. Its messages come last.
    pub(crate) end: LogOffset,
}
