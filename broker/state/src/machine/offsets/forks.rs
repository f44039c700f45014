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

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use proto::{QueueId, QueueOffset, Timestamp, Topic};

use super::former_readers::FormerReaders;
use crate::machine::base::{DigestHasher, Encoding, ExpiringTable, Schema};
use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt, prefix};

/// How long a consumer may be away, and still be found to have an offset from before a fork.
pub(crate) const FORK_LIFETIME: Duration = Duration::from_hours(7 * 24);
/// Beyond this many deleted topics, the oldest is forgotten.
const MAX_DELETIONS: usize = 65_536;
/// Beyond this many former readers of all deleted topics, no further list is recorded.
const MAX_FORMER_READERS: usize = 1 << 20;
const RESUMPTION_KEY: [u8; 1] = [prefix::RESUMPTION];
const MALFORMED: &str = "key or value is malformed";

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

#[derive(Debug)]
struct DeletionSchema;

impl Schema for DeletionSchema {
    type Key = Topic;
    type Value = Deletion;

    const PREFIX: u8 = prefix::DELETION_FORK;
    const RECORD: &'static str = "fork";

    fn time(deletion: &Deletion) -> Timestamp {
        deletion.time
    }

    fn key_bytes(topic: &Topic) -> impl AsRef<[u8]> {
        [&[Self::PREFIX], topic.as_str().as_bytes()].concat()
    }

    fn value_bytes(deletion: &Deletion) -> impl AsRef<[u8]> {
        two_words(deletion.time.0, deletion.end.0)
    }

    fn parse(key: &[u8], mut value: &[u8]) -> Result<(Topic, Deletion), &'static str> {
        let topic = parse_topic(&key[1..]).ok_or(MALFORMED)?;
        let time = Timestamp(value.try_get_u64().map_err(|_| MALFORMED)?);
        let end = QueueOffset(value.try_get_u64().map_err(|_| MALFORMED)?);
        Ok((topic, Deletion { time, end }))
    }

    fn fold(fold: DigestHasher, topic: &Topic, deletion: &Deletion) -> DigestHasher {
        fold.bytes(topic.as_str().as_bytes()).word(deletion.time.0).word(deletion.end.0)
    }
}

#[derive(Debug, Default)]
pub struct Forks {
    deletions: ExpiringTable<DeletionSchema>,
    /// Each list belongs to the topic's entry in `deletions`.
    former_readers: BTreeMap<Topic, FormerReaders>,
    former_reader_count: usize,
    restores: BTreeMap<Timestamp, QueueEnds>,
    /// The first restore from this time on has called off a failover.
    resumed_at: Option<Timestamp>,
}

impl Forks {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, Error> {
        let mut forks = Self { deletions: ExpiringTable::load(kv)?, ..Self::default() };

        let end = [prefix::RESTORE_FORK + 1];
        kv.scan(Family::State, &[prefix::RESTORE_FORK], &end, &mut |key, value| {
            let read = forks.read_restore(&key[1..], value).map(ControlFlow::Continue);
            read.ok_or_else(|| corrupt("fork", MALFORMED, key))
        })?;

        let end = [prefix::FORMER_READERS + 1];
        kv.scan(Family::State, &[prefix::FORMER_READERS], &end, &mut |key, value| {
            let read = forks.read_former_readers(&key[1..], value).map(ControlFlow::Continue);
            read.ok_or_else(|| corrupt("former readers", MALFORMED, key))
        })?;

        if let Some(value) = kv.get(Family::State, &RESUMPTION_KEY)? {
            let malformed = |_| corrupt("resumption", "value is malformed", &RESUMPTION_KEY);
            forks.resumed_at = Some(Timestamp((&value[..]).try_get_u64().map_err(malformed)?));
        }
        Ok(forks)
    }

    fn read_restore(&mut self, mut key: &[u8], mut value: &[u8]) -> Option<()> {
        let ends = self.restores.entry(Timestamp(key.try_get_u64().ok()?)).or_default();
        while value.has_remaining() {
            let topic = TopicId(value.try_get_u32().ok()?);
            let queue = QueueId(value.try_get_u32().ok()?);
            ends.insert((topic, queue), QueueOffset(value.try_get_u64().ok()?));
        }
        Some(())
    }

    fn read_former_readers(&mut self, name: &[u8], value: &[u8]) -> Option<()> {
        let topic = parse_topic(name)?;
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
        }
        if end == QueueOffset(0) {
            return;
        }

        self.deletions.put(batch, topic.clone(), Deletion { time, end });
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

        loop {
            let is_full = self.deletions.len() > MAX_DELETIONS;
            let is_due = |time: Timestamp| is_full || time.plus(FORK_LIFETIME) < now;
            let Some(topic) = self.deletions.pop_oldest_if(batch, is_due) else { break };
            self.remove_former_readers(batch, &topic);
        }
    }

    pub(crate) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        fold = self.deletions.fold(fold);
        for (topic, readers) in &self.former_readers {
            fold = fold.bytes(topic.as_str().as_bytes()).bytes(&readers.to_bytes());
        }
        for (time, ends) in &self.restores {
            fold = fold.word(time.0).bytes(&encode_ends(ends));
        }
        self.resumed_at.map_or(fold, |time| fold.word(time.0))
    }
}

/// The value of a record with two numbers. It needs no allocation.
pub(super) fn two_words(first: u64, second: u64) -> [u8; 16] {
    let mut value = [0; 16];
    value[..8].copy_from_slice(&first.to_be_bytes());
    value[8..].copy_from_slice(&second.to_be_bytes());
    value
}

fn parse_topic(name: &[u8]) -> Option<Topic> {
    str::from_utf8(name).ok()?.parse().ok()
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
