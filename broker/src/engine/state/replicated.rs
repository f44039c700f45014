//! The fields of the state, and how it is loaded from the store and written to it.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use commitlog::{
    Bug,
    position::{LogId, LogIndex, LogOffset},
};
use proto::{QueueId, QueueOffset, Timestamp};

use super::{limits::Limits, marks::Marks};
use crate::{
    clients::state::locks,
    dead_letters::{self, commands::Retry},
    delivery::state::subscriptions::Subscriptions,
    engine::{
        commands::{level, outcome::Effect},
        keys::{self, frontier::Frontier},
        store::{self, Batch, Durable, Kv, TopicId},
    },
    groups::state::groups::ConsumerGroups,
    history::keys::Histories,
    lite::{self, state::registry},
    offsets,
    options::state::table::{GroupTable, TopicTable},
    queries::{
        self,
        state::message_keys::{KeyCounters, MessageKeys},
    },
    quotas::state::quotas::Quotas,
    retention::state::retained::Retained,
    send::{self, state::dedupe::Dedupe},
    settings::state::{live::LiveSettings, versions::SettingVersions},
    timers::state::timers::Timers,
    topics::state::changes::ChangedTopics,
    topics::{
        self,
        state::{read_ahead::ReadAhead, tails::Tails, topics::Topics},
    },
    traffic::state::Traffic,
    transactions::state::transactions::Transactions,
    users::state::records::Users,
};

/// Thresholds at which the store is flushed. They bound the replay after a crash, which must take
/// well under 0.6 s even if the last flush did not complete.
mod flush_after {
    /// Messages appended, delivered or acknowledged.
    pub(super) const WORK: usize = 65_536;
    /// Bytes of commands that a replay has to read.
    pub(super) const LOG_BYTES: usize = 64 << 20;
    /// Bytes written to the store, which stay in memory until the flush.
    pub(super) const STORE_BYTES: usize = 12 << 20;
    /// The limit on unflushed store bytes while the disk has no space for a flush. Including the
    /// store's per-record overhead, it stays below the size at which the store flushes on its own.
    pub(super) const MAX_STORE_BYTES: usize = 2 * STORE_BYTES;
}

/// Thresholds at which deferred changes are written to the store. They bound the time of a write.
mod write_after {
    /// Messages appended, delivered or acknowledged.
    pub(super) const WORK: usize = 4096;
    /// Pending records, and queues that grew.
    pub(super) const RECORDS: usize = 1024;
    /// Log time, so that a failed store is noticed under light load too.
    pub(super) const TIME: std::time::Duration = std::time::Duration::from_secs(1);
}

/// The state of one broker group as of [`State::applied`].
#[derive(Debug)]
pub struct State {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) limits: Limits,
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: Option<Bytes>,
    /// Log time.
    pub(crate) stamp: Timestamp,
    pub(crate) topics_version: u64,
    pub(crate) changed_topics: ChangedTopics,
    pub(crate) topics: Topics,
    pub(crate) groups: ConsumerGroups,
    pub(crate) tails: Tails,
    pub(crate) read_ahead: ReadAhead,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) dedupe: Dedupe,
    pub(crate) keys: MessageKeys,
    /// The next offset to redrive in each dead-letter queue.
    pub(crate) redriven: BTreeMap<(TopicId, QueueId), QueueOffset>,
    /// Dead letters at or above those offsets that were resent individually.
    pub(crate) resent: dead_letters::keys::resent::Resent,
    /// Dead letters that were redriven to one consumer group.
    pub(crate) exclusive: dead_letters::keys::exclusive::Ranges,
    pub(crate) locks: locks::Locks,
    pub(crate) restore_points: offsets::keys::restore_point::RestorePoints,
    pub(crate) histories: Histories,
    pub(crate) lite: registry::Registry,
    pub(crate) topic_options: TopicTable,
    pub(crate) group_options: GroupTable,
    pub(crate) transactions: Transactions,
    pub(crate) quotas: Quotas,
    pub(crate) settings: SettingVersions,
    pub(crate) live_settings: LiveSettings,
    pub(crate) users: Users,
    /// The feature level, see `engine::commands::level`.
    pub(crate) level: u32,
    pub(crate) timers: Timers,
    pub(crate) retained: Retained,
    pub(crate) traffic: Traffic,
    /// The end of the last command that this process applied. Only for statistics.
    pub(crate) applied_end: Option<LogOffset>,
    /// The changes that the store does not have yet.
    pub(crate) change: Change,
    /// The amount written since the last flush.
    pub(crate) unflushed: Unflushed,
    pub(super) marks: Marks,
}

#[derive(Debug, Default)]
pub(crate) struct Change {
    pub(crate) batch: Batch,
    /// Messages appended, delivered or acknowledged.
    pub(super) work: usize,
    /// Some change must be in the store when `apply` returns.
    pub(crate) write_now: bool,
    /// The log time of the last write.
    since: Timestamp,
    /// The effects of the current call of `apply`.
    pub(crate) effects: Vec<Effect>,
    /// The id of the command that is being applied.
    pub(crate) command: u64,
    /// Queues that grew, with their previous end offsets.
    pub(crate) grown: BTreeMap<(TopicId, QueueId), QueueOffset>,
    /// Origins of new dead letters, which the store does not have yet.
    pub(crate) origins: BTreeMap<
        dead_letters::keys::dead_letter::EntryKey,
        dead_letters::keys::dead_letter::Origin,
    >,
    /// Retry records of new entries, which the store does not have yet.
    pub(crate) retries: BTreeMap<dead_letters::keys::dead_letter::EntryKey, Retry>,
    /// New positions of relocated entries, which the store does not have yet.
    pub(crate) moved: BTreeMap<(TopicId, QueueId, QueueOffset), LogOffset>,
}

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Unflushed {
    pub(crate) work: usize,
    pub(super) log_bytes: usize,
    pub(crate) store_bytes: usize,
}

impl Unflushed {
    fn needs_flush(self) -> bool {
        self.work >= flush_after::WORK
            || self.log_bytes >= flush_after::LOG_BYTES
            || self.store_bytes >= flush_after::STORE_BYTES
    }

    fn exceeds_limit(self) -> bool {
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

    pub(super) fn open_with(
        kv: Arc<dyn Kv>,
        segment: u64,
        limits: Limits,
    ) -> Result<Self, store::Error> {
        let frontier = Frontier::load(&*kv)?;
        let level = keys::level::load(&*kv, level::supported_level())?;
        let next = keys::next_ids::load(&*kv)?;
        let topics = Topics::load(&*kv, next.topic)?;
        let retained = Retained::load(&*kv, &topics, segment)?;
        Ok(Self {
            applied: frontier.applied,
            membership: keys::membership::load(&*kv)?,
            stamp: frontier.stamp,
            topics_version: frontier.topics_version,
            changed_topics: ChangedTopics::default(),
            topics,
            groups: ConsumerGroups::load(&*kv, next.group)?,
            tails: Tails::default(),
            read_ahead: ReadAhead::default(),
            subscriptions: Subscriptions::load(&*kv, level, limits)?,
            exclusive: dead_letters::keys::exclusive::load(&*kv)?,
            locks: locks::Locks::load(&*kv)?,
            restore_points: offsets::keys::restore_point::load(&*kv)?,
            histories: Histories::load(&*kv)?,
            lite: registry::Registry::load(&*kv)?,
            topic_options: TopicTable::load(&*kv)?,
            group_options: GroupTable::load(&*kv)?,
            dedupe: Dedupe::load(Arc::clone(&kv), &frontier, limits.dedupe_sends)?,
            keys: MessageKeys::load(&*kv, &frontier)?,
            resent: dead_letters::keys::resent::load(&*kv)?,
            redriven: dead_letters::keys::redrive::load(&*kv)?,
            transactions: Transactions::load(&*kv)?,
            quotas: Quotas::load(&*kv)?,
            settings: SettingVersions::load(&*kv)?,
            live_settings: LiveSettings::load(&*kv)?,
            users: Users::load(&*kv)?,
            level,
            timers: Timers::load(&*kv)?,
            retained,
            traffic: Traffic::load(&*kv)?,
            applied_end: None,
            change: Change::default(),
            unflushed: Unflushed::default(),
            marks: Marks::default(),
            limits,
            kv,
        })
    }

    /// The last entry applied.
    #[must_use]
    pub fn applied(&self) -> Option<LogId> {
        self.applied
    }

    /// The log's segment size in bytes.
    pub(crate) fn segment(&self) -> u64 {
        self.retained.segment()
    }

    /// The key-value store that holds the state.
    pub(crate) fn store(&self) -> Arc<dyn Kv> {
        self.kv.clone()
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
        self.stamp
    }

    /// Whether applying must pause until the store has disk space for a flush.
    #[must_use]
    pub fn must_flush(&self) -> bool {
        self.unflushed.exceeds_limit()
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
        let when = self.kv.has_room().then_some(Durable::Soon);
        self.write(when)
    }

    /// Whether `apply` must write before it returns. The store has no write-ahead log, so deferring
    /// a write loses no durability.
    pub(super) fn is_write_due(&self) -> bool {
        self.change.write_now
            || self.change.work >= write_after::WORK
            || self.change.batch.len() + self.change.grown.len() >= write_after::RECORDS
            || self.stamp >= self.change.since.plus(write_after::TIME)
            || self.keys.is_full()
            || self.retained.span_changed()
            || self.unflushed.needs_flush()
            || Bug::B07.is_injected()
    }

    /// Writes the pending changes and a step of key index maintenance atomically, and flushes if
    /// requested or due.
    pub(crate) fn write(&mut self, flush: Option<Durable>) -> Result<(), store::Error> {
        self.collect_changes()?;
        if Bug::B07.is_injected() {
            self.inject_early_frontier()?;
        }
        self.unflushed.store_bytes += self.change.batch.size();
        // A flush that runs out of space stops the store, so it stays due until there is space.
        let due = self.unflushed.needs_flush() && self.kv.has_room();
        let flush = flush.or(due.then_some(Durable::Soon));
        let sealed = self.keys.write(&mut self.change.batch, flush.is_some());
        if self.level < level::PARTIAL_SUMMARIES || flush == Some(Durable::Now) {
            self.keys.finish_summary(&mut self.change.batch);
        }
        let topics = &self.topics;
        let kept = |key: &queries::keys::key_log::KeyIndexEntry| {
            topics.holds(key.topic, key.queue, key.offset)
        };
        self.keys.maintain(&*self.kv, &mut self.change.batch, kept)?;
        self.write_batch()?;

        self.timers.written(&*self.kv)?;
        if let Some(number) = self.dedupe.forget(self.stamp) {
            send::keys::trim(&*self.kv, number)?;
        }
        if sealed {
            queries::keys::key_log::trim(&*self.kv, self.keys.counters().sealed)?;
        }
        if let Some(when) = flush {
            self.kv.flush(when)?;
            self.unflushed = Unflushed::default();
        }
        Ok(())
    }

    /// Writes what `apply` has deferred. After an error it stays pending, and the state is usable.
    pub(crate) fn write_changes(&mut self) -> Result<(), store::Error> {
        self.collect_changes()?;
        self.keys.write_log(&mut self.change.batch);
        self.write_batch()
    }

    /// Adds the changes of queues, deliveries and recent sends to the batch.
    fn collect_changes(&mut self) -> Result<(), store::Error> {
        self.write_moved_entries()?;
        self.write_grown_queues();
        self.subscriptions.write(&mut self.change.batch);
        self.dedupe.write(&mut self.change.batch);
        Ok(())
    }

    /// Completes the batch with the counters and the frontier, and writes it.
    fn write_batch(&mut self) -> Result<(), store::Error> {
        self.timers.write(&mut self.change.batch);
        self.retained.write(&mut self.change.batch);
        self.histories.write(&mut self.change.batch);
        self.frontier().put(&mut self.change.batch);
        self.kv.write(&self.change.batch)?;
        self.change.batch.clear();
        self.change.origins.clear();
        self.change.retries.clear();
        self.change.moved.clear();
        (self.change.work, self.change.write_now) = (0, false);
        self.change.since = self.stamp;
        self.tails.shrink();
        self.dedupe.written();
        Ok(())
    }

    /// Only for the injected bug [`Bug::B07`].
    fn inject_early_frontier(&self) -> Result<(), store::Error> {
        let mut early = Batch::default();
        let stored = Frontier::load(&*self.kv)?;
        Frontier { applied: self.applied, ..stored }.put(&mut early);
        self.kv.write(&early)?;
        self.kv.flush(Durable::Now)
    }

    /// Writes new consume queue entries in runs: the entries that a queue gained since the last
    /// write form one record.
    fn write_grown_queues(&mut self) {
        let mut entries = Vec::new();
        for ((topic, queue), before) in std::mem::take(&mut self.change.grown) {
            // The queue may have been closed since, but its head must still be written.
            let head = self.topics.get(topic).any_head(queue);
            let tail = self.tails.of(topic, queue).expect("it grew");
            let fresh = usize::try_from(head.max.0 - before.0).expect("they are in memory");
            entries.clear();
            entries.extend(tail.range(tail.len() - fresh..));
            let batch = &mut self.change.batch;
            topics::keys::consume_queue::put_checked(batch, topic, queue, before, &entries);
            self.put_head(topic, queue);
        }
    }

    /// Writes a queue's head record.
    pub(crate) fn put_head(&mut self, topic: TopicId, queue: QueueId) {
        let (batch, known) = (&mut self.change.batch, self.topics.get(topic));
        match known.lite().get(queue) {
            Some(lite) => lite::keys::put_queue(batch, topic, queue, lite),
            None => topics::keys::queue_head::put(batch, topic, queue, known.any_head(queue)),
        }
    }

    fn frontier(&self) -> Frontier {
        let (dedupe_next, dedupe_digest) = self.dedupe.counters();
        let KeyCounters { next, sealed, blocks } = self.keys.counters();
        Frontier {
            applied: self.applied,
            stamp: self.stamp,
            topics_version: self.topics_version,
            dedupe_next,
            dedupe_digest,
            keys_next: next,
            keys_sealed: sealed,
            key_blocks: blocks,
        }
    }
}
