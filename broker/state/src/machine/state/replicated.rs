//! The fields of the state, and how it is loaded from the store and written to it.

use std::{collections::VecDeque, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use commitlog::Bug;
use commitlog::position::{LogId, LogIndex, LogOffset};
use proto::Timestamp;
use raft::{MessageCount, Sends};

use crate::machine::base::core::Unflushed;
use crate::machine::base::keys::membership;
use crate::machine::base::limits::Limits;
use crate::machine::base::send_total::SendTotal;
use crate::machine::base::{self, Core, Digest, Frontier, TimerId, level};
use crate::machine::catalog::{Catalog, Topics};
use crate::machine::dead_letters::DeadLetters;
use crate::machine::locks::state::Locks;
use crate::machine::offsets::admissions::Admissions;
use crate::machine::offsets::forks::Forks;
use crate::machine::offsets::keys::RestorePoints;
use crate::machine::queues::keys::key_log;
use crate::machine::queues::message_keys::KeyCounters;
use crate::machine::queues::retained::Retained;
use crate::machine::queues::{self, Queues};
use crate::machine::rollouts::Rollouts;
use crate::machine::subscriptions::Subscriptions;
use crate::machine::subscriptions::absences::Absences;
use crate::machine::tier::TierState;
use crate::machine::timers::{self, Timers};
use crate::machine::traffic::state::Traffic;
use crate::machine::transactions::state::Transactions;
use crate::machine::users::records::Users;
use crate::machine::{offsets, transactions};
use crate::store::{self, Batch, Durable, Kv};

/// Thresholds at which deferred changes are written to the store. They bound the time of a write.
mod write_after {
    /// Messages appended, delivered or acknowledged.
    pub(crate) const WORK: usize = 4096;
    /// Pending records, and queues that grew.
    pub(crate) const RECORDS: usize = 1024;
    /// Log time, so that a failed store is noticed under light load too.
    pub(crate) const TIME: std::time::Duration = std::time::Duration::from_secs(1);
}

/// The state of one broker group as of [`State::applied`].
#[derive(Debug)]
pub struct State {
    pub(in crate::machine) applied: Option<LogId>,
    pub(in crate::machine) membership: Option<Bytes>,
    pub(in crate::machine) core: Core,
    pub catalog: Catalog,
    pub queues: Queues,
    pub tier: TierState,
    pub(in crate::machine) users: Users,
    pub traffic: Traffic,
    pub(in crate::machine) locks: Locks,
    pub rollouts: Rollouts,
    pub timers: Timers,
    pub transactions: Transactions,
    pub subscriptions: Subscriptions,
    pub(in crate::machine) absences: Absences,
    pub(in crate::machine) dead_letters: DeadLetters,
    pub(in crate::machine) restore_points: RestorePoints,
    pub forks: Forks,
    pub admissions: Admissions,
    pub(in crate::machine) marks: Marks,
    /// The end of the last command that this process applied. Only for statistics.
    pub applied_end: Option<LogOffset>,
    /// The last entry that was applied before this state was loaded.
    loaded_at: Option<LogId>,
}

impl State {
    /// Loads the state from a store; an empty store yields an empty broker group. `segment` is the
    /// log's segment size in bytes, which is equal on all replicas.
    ///
    /// # Errors
    /// The store cannot be read, is corrupt, or was written by a version that this one cannot read.
    ///
    /// # Panics
    /// `segment` is 0.
    pub fn open(kv: Arc<dyn Kv>, segment: u64) -> Result<Self, store::Error> {
        Self::open_with(kv, segment, Limits::default())
    }

    pub(crate) fn open_with(
        kv: Arc<dyn Kv>,
        segment: u64,
        limits: Limits,
    ) -> Result<Self, store::Error> {
        let frontier = Frontier::load(&*kv)?;
        let level = base::keys::level::load(&*kv, level::supported_level())?;
        let mut catalog = Catalog::load(&*kv, &frontier)?;
        let tier = TierState::load(&kv, &mut catalog)?;
        let recount = |retained: &mut Retained| count_waiting(&*kv, &catalog.topics, retained);
        let retained = Retained::load(&*kv, &catalog.topics, segment, recount)?;
        Ok(Self {
            applied: frontier.applied,
            membership: membership::load(&*kv)?,
            catalog,
            queues: Queues::load(&kv, &frontier, retained, limits)?,
            tier,
            users: Users::load(&*kv)?,
            traffic: Traffic::load(&*kv)?,
            locks: Locks::load(&*kv)?,
            rollouts: Rollouts::load(&*kv)?,
            timers: Timers::load(&*kv)?,
            transactions: Transactions::load(&*kv)?,
            subscriptions: Subscriptions::load(&*kv, level, limits)?,
            absences: Absences::load(&*kv)?,
            dead_letters: DeadLetters::load(&kv)?,
            restore_points: offsets::keys::load(&*kv)?,
            forks: Forks::load(&*kv)?,
            admissions: Admissions::load(&*kv)?,
            marks: Marks::default(),
            applied_end: None,
            loaded_at: frontier.applied,
            core: Core {
                send_total: SendTotal::load(&*kv)?,
                ..Core::new(kv, limits, frontier.stamp, level)
            },
        })
    }

    /// The last entry applied.
    #[must_use]
    pub fn applied(&self) -> Option<LogId> {
        self.applied
    }

    /// The messages that producers have sent since this state was loaded.
    pub fn message_count(&self) -> MessageCount {
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index.0);
        MessageCount {
            since_index: index(self.loaded_at),
            applied_index: index(self.applied),
            messages: self.core.sent_messages,
        }
    }

    /// The messages that producers have sent since the group reached the level that counts them.
    pub(crate) fn total_sends(&self) -> Option<Sends> {
        let SendTotal { count, last } = self.core.send_total;
        let history = self.queues.history();
        let is_restored = history.is_some();
        let restored_at = history.and_then(|history| history.began);

        let sends = Sends { count, last, is_restored, restored_at };
        (self.core.level >= level::SEND_TOTAL).then_some(sends)
    }

    /// The log's segment size in bytes.
    pub fn segment(&self) -> u64 {
        self.queues.retained.segment()
    }

    /// The key-value store that holds the state.
    pub fn store(&self) -> Arc<dyn Kv> {
        self.core.kv.clone()
    }

    /// The last membership applied, as the `raft` crate encoded it.
    #[must_use]
    pub fn membership(&self) -> Option<&Bytes> {
        self.membership.as_ref()
    }

    /// Log time: the stamp of the last entry applied. The leader's clock is at or past it, or will
    /// be soon.
    #[must_use]
    pub fn log_time(&self) -> Timestamp {
        self.core.stamp
    }

    /// Whether applying must pause until the store has disk space for a flush.
    #[must_use]
    pub fn must_flush(&self) -> bool {
        self.core.unflushed.exceeds_limit()
    }

    /// Makes everything applied so far durable, so that a restart replays nothing.
    ///
    /// # Errors
    /// The store failed.
    pub fn flush(&mut self) -> Result<(), store::Error> {
        self.write(Some(Durable::Now))
    }

    /// Starts a background flush of everything applied so far, if there is disk space for it.
    ///
    /// # Errors
    /// The store failed.
    pub fn flush_soon(&mut self) -> Result<(), store::Error> {
        let when = self.core.kv.has_room().then_some(Durable::Soon);
        self.write(when)
    }

    /// Whether entries have waited too long for a flush, and there is disk space for one.
    pub(crate) fn has_old_changes(&self, now: Timestamp) -> bool {
        self.core.unflushed.is_old(now.max(self.core.stamp)) && self.core.kv.has_room()
    }

    /// Like [`Self::flush_soon`], for a broker that is too quiet to need its caches.
    pub(crate) fn flush_old_changes(&mut self) -> Result<(), store::Error> {
        self.flush_soon()?;
        self.queues.clear_caches();
        Ok(())
    }

    /// Whether `apply` must write before it returns. The store has no write-ahead log, so deferring
    /// a write loses no durability.
    pub(crate) fn is_write_due(&self) -> bool {
        self.core.write_now
            || self.core.work >= write_after::WORK
            || self.core.batch.len() + self.queues.grown.len() >= write_after::RECORDS
            || self.core.stamp >= self.core.since.plus(write_after::TIME)
            || self.queues.keys.is_full()
            || self.queues.retained.span_changed()
            || self.core.unflushed.needs_flush()
            || Bug::B07.is_injected()
    }

    /// Writes the pending changes and a step of key index maintenance atomically, and flushes if
    /// requested or due.
    pub(crate) fn write(&mut self, flush: Option<Durable>) -> Result<(), store::Error> {
        self.collect_changes()?;
        if Bug::B07.is_injected() {
            self.inject_early_frontier()?;
        }
        self.core.unflushed.store_bytes += self.core.batch.size();
        // A flush that runs out of space stops the store, so it stays due until there is space.
        let due = self.core.unflushed.needs_flush() && self.core.kv.has_room();
        let flush = flush.or(due.then_some(Durable::Soon));
        if flush.is_some() {
            timers::delete_expired_recalls(&mut self.core)?;
        }
        let sealed = self.queues.keys.write(&mut self.core.batch, flush.is_some());
        if self.core.level < level::PARTIAL_SUMMARIES || flush == Some(Durable::Now) {
            self.queues.keys.finish_summary(&mut self.core.batch);
        }
        let topics = &self.catalog.topics;
        let kept = |key: &queues::KeyIndexEntry| topics.holds(key.topic, key.queue, key.offset);
        self.queues.keys.maintain(&*self.core.kv, &mut self.core.batch, kept)?;
        self.write_batch()?;

        self.timers.written(&*self.core.kv)?;
        if let Some(number) = self.queues.dedupe.forget(self.core.stamp) {
            queues::keys::dedupe::trim(&*self.core.kv, number)?;
        }
        if sealed {
            key_log::trim(&*self.core.kv, self.queues.keys.counters().sealed)?;
        }
        if let Some(when) = flush {
            self.core.kv.flush(when)?;
            self.core.unflushed = Unflushed::default();
        }
        Ok(())
    }

    /// Writes what `apply` has deferred. After an error it stays pending, and the state is usable.
    pub(crate) fn write_changes(&mut self) -> Result<(), store::Error> {
        self.collect_changes()?;
        self.queues.keys.write_log(&mut self.core.batch);
        self.write_batch()
    }

    /// Adds the changes of queues, deliveries and recent sends to the batch.
    fn collect_changes(&mut self) -> Result<(), store::Error> {
        self.queues.write_moved_entries(&mut self.core, &self.catalog)?;
        self.queues.write_grown_queues(&mut self.core, &mut self.catalog);
        self.subscriptions.write(&mut self.core.batch);
        self.queues.dedupe.write(&mut self.core.batch);
        self.queues.key_windows.write(&mut self.core.batch);
        Ok(())
    }

    /// Completes the batch with the counters and the frontier, and writes it.
    fn write_batch(&mut self) -> Result<(), store::Error> {
        self.timers.write(&mut self.core.batch);
        self.queues.retained.write(&mut self.core.batch);
        self.queues.histories.write(&mut self.core.batch);
        self.core.send_total.write(&mut self.core.batch);
        self.frontier().put(&mut self.core.batch);
        self.core.write_batch()?;
        self.dead_letters.origins.clear();
        self.dead_letters.copies.unwritten.clear();
        self.queues.retries.clear();
        self.queues.moved.clear();
        self.tier.unwritten.clear();
        self.core.work = 0;
        self.core.write_now = false;
        self.core.since = self.core.stamp;
        self.queues.tails.shrink();
        self.queues.dedupe.written();
        self.queues.key_windows.written();
        Ok(())
    }

    /// Only for the injected bug [`Bug::B07`].
    fn inject_early_frontier(&self) -> Result<(), store::Error> {
        let mut early = Batch::default();
        let stored = Frontier::load(&*self.core.kv)?;
        Frontier { applied: self.applied, ..stored }.put(&mut early);
        self.core.kv.write(&early)?;
        self.core.kv.flush(Durable::Now)
    }

    fn frontier(&self) -> Frontier {
        let (dedupe_next, dedupe_digest) = self.queues.dedupe.counters();
        let KeyCounters { next, sealed, blocks } = self.queues.keys.counters();
        Frontier {
            applied: self.applied,
            stamp: self.core.stamp,
            topics_version: self.catalog.topics_version,
            dedupe_next,
            dedupe_digest,
            keys_next: next,
            keys_sealed: sealed,
            key_blocks: blocks,
        }
    }
}

/// Counts the references of delayed and half messages, which are in no queue yet.
fn count_waiting(
    kv: &dyn Kv,
    topics: &Topics,
    retained: &mut Retained,
) -> Result<(), store::Error> {
    let first = TimerId { due: Timestamp(0), number: 0 };
    timers::keys::timer::scan(kv, first, |_, timer| {
        if topics.find_id(timer.topic).is_some() {
            retained.add(timer.topic, timer.position, 1, timer.len.into());
        }
        ControlFlow::Continue(())
    })?;
    transactions::keys::half::load(kv, |_, half| {
        retained.add(half.topic, half.position, 1, half.len.into());
        Ok(())
    })
}

#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// Set by a mark, until its entry has been applied.
    pub(crate) due: bool,
    pub(crate) digests: VecDeque<(LogIndex, Digest)>,
}
