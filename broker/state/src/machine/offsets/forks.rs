//! The recent events that gave old offsets to new messages. Feature level 10.
//!
//! ```text
//! key    2a | topic name
//! value  log time of the deletion 8 | highest end of its queues 8
//! key    2b | log time of the restore 8
//! value  { topic id 4 | queue 4 | end 8 } for each queue that had an end above 0
//! key    2d
//! value  log time of the last ResumeHistory 8
//! key    2f | topic name
//! value  count 2 | { consumer group hash 8 | client hash 8 }, from feature level 11
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use proto::{QueueId, QueueOffset, Timestamp, Topic};

use super::former_readers::FormerReaders;
use crate::machine::base::{DigestHasher, Encoding};
use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt, prefix};

/// How long a consumer may be away, and still be found to have an offset from before a fork.
pub(crate) const FORK_LIFETIME: Duration = Duration::from_hours(7 * 24);
/// Beyond this many deleted topics, the oldest is forgotten.
const MAX_DELETIONS: usize = 65_536;
/// Beyond this many former readers of all deleted topics, no further list is recorded.
const MAX_FORMER_READERS: usize = 1 << 20;
const RESUMPTION_KEY: [u8; 1] = [prefix::RESUMPTION];

/// The point at which the messages of a queue part from those of another history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fork {
    pub cause: ForkCause,
    pub time: Timestamp,
    /// Offsets up to this one mean the same in both histories.
    pub common_end: QueueOffset,
    /// The other history had no offset above this one, if that is known.
    pub other_end: Option<QueueOffset>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForkCause {
    /// A topic of the same name was deleted.
    Deletion,
    /// The broker group was restored from a backup, or failed over to its standby.
    Restore,
}

pub(crate) type QueueEnds = BTreeMap<(TopicId, QueueId), QueueOffset>;

#[derive(Debug, Clone, Copy)]
struct Deletion {
    time: Timestamp,
    end: QueueOffset,
}

#[derive(Debug, Default)]
pub struct Forks {
    deletions: BTreeMap<Topic, Deletion>,
    deletions_by_time: BTreeSet<(Timestamp, Topic)>,
    /// Each list belongs to the topic's entry in `deletions`.
    former_readers: BTreeMap<Topic, FormerReaders>,
    former_reader_count: usize,
    restores: BTreeMap<Timestamp, QueueEnds>,
    /// The first restore from this time on has called off a failover.
    resumed_at: Option<Timestamp>,
}

impl Forks {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, Error> {
        let mut forks = Self::default();
        let end = [prefix::RESTORE_FORK + 1];
        kv.scan(Family::State, &[prefix::DELETION_FORK], &end, &mut |key, value| {
            let read = forks.read(key, value).map(ControlFlow::Continue);
            read.ok_or_else(|| corrupt("fork", "key or value is malformed", key))
        })?;

        let end = [prefix::FORMER_READERS + 1];
        kv.scan(Family::State, &[prefix::FORMER_READERS], &end, &mut |key, value| {
            let read = forks.read_former_readers(&key[1..], value).map(ControlFlow::Continue);
            read.ok_or_else(|| corrupt("former readers", "key or value is malformed", key))
        })?;

        if let Some(value) = kv.get(Family::State, &RESUMPTION_KEY)? {
            let malformed = |_| corrupt("resumption", "value is malformed", &RESUMPTION_KEY);
            forks.resumed_at = Some(Timestamp((&value[..]).try_get_u64().map_err(malformed)?));
        }
        Ok(forks)
    }

    fn read(&mut self, mut key: &[u8], mut value: &[u8]) -> Option<()> {
        if key.try_get_u8().ok()? == prefix::DELETION_FORK {
            let topic: Topic = str::from_utf8(key).ok()?.parse().ok()?;
            let time = Timestamp(value.try_get_u64().ok()?);
            let end = QueueOffset(value.try_get_u64().ok()?);
            self.deletions_by_time.insert((time, topic.clone()));
            self.deletions.insert(topic, Deletion { time, end });
            return Some(());
        }

        let ends = self.restores.entry(Timestamp(key.try_get_u64().ok()?)).or_default();
        while value.has_remaining() {
            let topic = TopicId(value.try_get_u32().ok()?);
            let queue = QueueId(value.try_get_u32().ok()?);
            ends.insert((topic, queue), QueueOffset(value.try_get_u64().ok()?));
        }
        Some(())
    }

    fn read_former_readers(&mut self, name: &[u8], value: &[u8]) -> Option<()> {
        let topic: Topic = str::from_utf8(name).ok()?.parse().ok()?;
        let readers = FormerReaders::from_bytes(Bytes::copy_from_slice(value)).ok()?;

        self.former_reader_count += readers.as_slice().len();
        self.former_readers.insert(topic, readers);
        Some(())
    }

    /// The forks of a queue, oldest first. A queue that a restore did not have counts as restored
    /// empty, because the lost history may have had it.
    pub fn of_queue(&self, name: &Topic, topic: TopicId, queue: QueueId) -> Vec<Fork> {
        let mut forks = Vec::new();
        if let Some(deletion) = self.deletions.get(name) {
            forks.push(Fork {
                cause: ForkCause::Deletion,
                time: deletion.time,
                common_end: QueueOffset(0),
                other_end: Some(deletion.end),
            });
        }

        for (&time, ends) in &self.restores {
            let common_end = ends.get(&(topic, queue)).copied().unwrap_or_default();
            forks.push(Fork { cause: ForkCause::Restore, time, common_end, other_end: None });
        }

        forks.sort_by_key(|fork| fork.time);
        forks
    }

    pub fn deletion_time(&self, topic: &Topic) -> Option<Timestamp> {
        self.deletions.get(topic).map(|deletion| deletion.time)
    }

    /// The readers that the topic had at its last deletion; `None` if they were not recorded.
    pub fn former_readers(&self, topic: &Topic) -> Option<&FormerReaders> {
        self.former_readers.get(topic)
    }

    pub fn last_restore(&self) -> Option<Timestamp> {
        self.restores.keys().next_back().copied()
    }

    pub(crate) fn add_deletion(
        &mut self,
        batch: &mut Batch,
        topic: &Topic,
        time: Timestamp,
        mut end: QueueOffset,
    ) {
        self.remove_former_readers(batch, topic);

        // A consumer may have missed the previous deletion too.
        if let Some(previous) = self.deletions.get(topic) {
            end = end.max(previous.end);
            self.deletions_by_time.remove(&(previous.time, topic.clone()));
        }
        if end == QueueOffset(0) {
            return;
        }

        let value = [time.0, end.0].map(u64::to_be_bytes);
        batch.put(Family::State, &deletion_key(topic), value.as_flattened());
        self.deletions.insert(topic.clone(), Deletion { time, end });
        self.deletions_by_time.insert((time, topic.clone()));
    }

    /// Does nothing if the topic was deleted again since, or if the list would exceed a limit.
    pub(crate) fn put_former_readers(
        &mut self,
        batch: &mut Batch,
        topic: Topic,
        deleted_at: Timestamp,
        readers: FormerReaders,
    ) {
        let count = readers.as_slice().len();
        let fits =
            count <= FormerReaders::MAX && self.former_reader_count + count <= MAX_FORMER_READERS;
        if self.deletion_time(&topic) != Some(deleted_at) || !fits {
            return;
        }

        self.remove_former_readers(batch, &topic);
        batch.put(Family::State, &former_readers_key(&topic), &readers.to_bytes());
        self.former_reader_count += count;
        self.former_readers.insert(topic, readers);
    }

    fn remove_former_readers(&mut self, batch: &mut Batch, topic: &Topic) {
        if let Some(readers) = self.former_readers.remove(topic) {
            self.former_reader_count -= readers.as_slice().len();
            batch.delete(Family::State, &former_readers_key(topic));
        }
    }

    pub(crate) fn add_restore(&mut self, batch: &mut Batch, time: Timestamp, ends: QueueEnds) {
        batch.put(Family::State, &restore_key(time), &encode_ends(&ends));
        self.restores.insert(time, ends);
    }

    /// Whether readers may come from a history that left this one before the recorded ends.
    pub fn has_resumed(&self) -> bool {
        self.resumed_at.is_some()
    }

    pub(crate) fn add_resumption(&mut self, batch: &mut Batch, time: Timestamp) {
        batch.put(Family::State, &RESUMPTION_KEY, &time.0.to_be_bytes());
        self.resumed_at = Some(time);
    }

    pub(crate) fn expire(&mut self, batch: &mut Batch, now: Timestamp) {
        while let Some(oldest) = self.restores.first_entry()
            && oldest.key().plus(FORK_LIFETIME) < now
        {
            batch.delete(Family::State, &restore_key(*oldest.key()));
            if self.resumed_at.take_if(|time| *time <= *oldest.key()).is_some() {
                batch.delete(Family::State, &RESUMPTION_KEY);
            }
            oldest.remove();
        }

        while let Some((time, topic)) = self.deletions_by_time.first()
            && (time.plus(FORK_LIFETIME) < now || self.deletions.len() > MAX_DELETIONS)
        {
            let topic = topic.clone();
            batch.delete(Family::State, &deletion_key(&topic));
            self.deletions.remove(&topic);
            self.deletions_by_time.pop_first();
            self.remove_former_readers(batch, &topic);
        }
    }

    pub(crate) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        for (topic, deletion) in &self.deletions {
            fold = fold.bytes(topic.as_str().as_bytes()).word(deletion.time.0).word(deletion.end.0);
        }
        for (topic, readers) in &self.former_readers {
            fold = fold.bytes(topic.as_str().as_bytes()).bytes(&readers.to_bytes());
        }
        for (time, ends) in &self.restores {
            fold = fold.word(time.0).bytes(&encode_ends(ends));
        }
        self.resumed_at.map_or(fold, |time| fold.word(time.0))
    }
}

fn deletion_key(topic: &Topic) -> Vec<u8> {
    [&[prefix::DELETION_FORK], topic.as_str().as_bytes()].concat()
}

fn former_readers_key(topic: &Topic) -> Vec<u8> {
    [&[prefix::FORMER_READERS], topic.as_str().as_bytes()].concat()
}

fn restore_key(time: Timestamp) -> Vec<u8> {
    [&[prefix::RESTORE_FORK][..], &time.0.to_be_bytes()].concat()
}

fn encode_ends(ends: &QueueEnds) -> Vec<u8> {
    let mut value = Vec::new();
    for ((topic, queue), end) in ends {
        value.put_u32(topic.0);
        value.put_u32(queue.0);
        value.put_u64(end.0);
    }
    value
}
