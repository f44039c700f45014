//! Decides whether a message repeats one in its topic's window.
//!
//! A repeat is acknowledged and not stored, so a doubtful case counts as a new message. What a key
//! stands for depends on the fate of the message that took it:
//!
//! | that message | a later one with its key is a repeat |
//! |---|---|
//! | was or will be delivered, or has expired | always |
//! | was recalled or purged | if it has the same content, unless the command reinstates it |
//! | was lost in a restore or with a tiered object | never |
//!
//! Decision 47 has the reasons.

use proto::{QueueId, QueueOffset, Timestamp};

use crate::machine::base::{Location, TimerId, limits};
use crate::machine::queues::{KeyRecord, SendKey};
use crate::machine::state::State;
use crate::store::{self, TopicId};

#[derive(Debug)]
pub enum KeyLookup {
    New,
    Repeat(KeyRecord),
    /// This unresolved transaction has the key, so the answer is not known yet.
    InTransaction(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Kept,
    /// It was recalled or purged.
    Withdrawn,
    /// It may have expired, or been purged at feature level 9, which kept no record of that.
    MaybePurged,
    Lost,
    /// It is a half message of feature level 9, which took its key before its commit.
    Unresolved(u64),
}

impl State {
    pub(crate) fn look_up_key(
        &self,
        topic: TopicId,
        key: &SendKey,
        reinstates: bool,
        now: Timestamp,
    ) -> Result<KeyLookup, store::Error> {
        let since = now.minus(self.dedup_window(topic));
        let windows = &self.queues.key_windows;

        // A key has several records if its message was replaced. Only a retry repeats an older one:
        // a new message with that content restores it. The retry gets its own first response, so
        // the older records come first.
        let mut versions = windows.versions(topic, key.key, since)?.into_iter();
        let latest = versions.next();
        let is_retried =
            |record: &KeyRecord| record.message_id == key.message_id && record.has_content_of(key);
        let retries_latest = latest.as_ref().is_some_and(|record| record.has_content_of(key));
        let replaced = if retries_latest { None } else { versions.find(is_retried) };
        let similar = windows.similar(topic, key, since)?;

        for record in replaced.into_iter().chain(latest).chain(similar) {
            let is_repeat = match self.fate(topic, &record)? {
                Fate::Kept => true,
                Fate::Withdrawn => !reinstates && record.has_content_of(key),
                Fate::MaybePurged => !reinstates && record.has_body_of(key),
                Fate::Lost => false,
                Fate::Unresolved(transaction) => return Ok(KeyLookup::InTransaction(transaction)),
            };
            if is_repeat {
                return Ok(KeyLookup::Repeat(record));
            }
        }

        Ok(KeyLookup::New)
    }

    fn fate(&self, topic: TopicId, record: &KeyRecord) -> Result<Fate, store::Error> {
        match record.location {
            Location::Queue(queue, offset) => self.fate_in_queue(topic, record, queue, offset),
            Location::Timer(timer) => self.fate_of_timer(topic, record, timer),
            Location::Half(transaction) if self.is_unresolved(record.location) => {
                Ok(Fate::Unresolved(transaction))
            }
            Location::Half(_) => Ok(self.fate_by_time(topic, record, record.stamp)),
        }
    }

    fn fate_in_queue(
        &self,
        topic: TopicId,
        record: &KeyRecord,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Fate, store::Error> {
        let known = self.catalog.topics.get(topic);
        let is_retained = known.offsets(queue).is_some_and(|offsets| offsets.contains(&offset));
        if !is_retained {
            return Ok(self.fate_by_time(topic, record, record.stamp));
        }

        let is_lost = if known.is_offloaded(queue, offset) {
            let object = self.tier.object_at((topic, queue, offset))?;
            record.stamp < self.queues.key_windows.head(topic).lost_before
                || object.is_none_or(|object| object.record.has_skipped_message(queue, offset))
        } else if !self.queues.histories.lost.is_empty() {
            let entries = self.queues.entries(&self.catalog, topic, queue, offset, 1)?;
            entries.iter().all(|entry| self.queues.is_lost(entry.position))
        } else {
            false
        };
        Ok(if is_lost { Fate::Lost } else { Fate::Kept })
    }

    fn fate_of_timer(
        &self,
        topic: TopicId,
        record: &KeyRecord,
        timer: TimerId,
    ) -> Result<Fate, store::Error> {
        if let Some(pending) = self.timers.find(&*self.core.kv, timer)? {
            return Ok(if self.queues.is_lost(pending.position) { Fate::Lost } else { Fate::Kept });
        }

        let may_be_recalled = if record.digests.is_some() {
            self.queues.key_windows.was_recalled(topic, timer)?
        } else {
            // Feature level 9 recorded a recall only with the timers, which forget it.
            timer.due < self.core.stamp.minus(limits::RECALL_WINDOW)
                || self.timers.recalled(&*self.core.kv, timer)?.is_some()
        };
        if may_be_recalled {
            return Ok(Fate::Withdrawn);
        }

        Ok(self.fate_by_time(topic, record, timer.due))
    }

    /// Judges a message whose queue entry is unknown or gone. It was enqueued at `enqueued` or later.
    fn fate_by_time(&self, topic: TopicId, record: &KeyRecord, enqueued: Timestamp) -> Fate {
        let heads = self.catalog.topics.get(topic).heads();
        let window = self.queues.key_windows.head(topic);

        if record.stamp < window.lost_before {
            Fate::Lost
        } else if enqueued < window.purged_before {
            Fate::Withdrawn
        } else if record.digests.is_none() && heads.iter().any(|head| head.min.0 > 0) {
            Fate::MaybePurged
        } else {
            Fate::Kept
        }
    }
}
