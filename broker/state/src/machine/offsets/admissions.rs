//! The readers whose offsets are known to be from after a fork. Feature level 10.
//!
//! ```text
//! key    2c | topic id 4 | queue 4 | consumer group hash 8 | kind of reader 1 | reader 8
//! value  log time of the fork 8 | log time of this record 8
//! ```
//! A consumer group is named by a hash, because a broadcasting one has no id.

use std::time::Duration;

use bytes::BytesMut;
use proto::{QueueId, Timestamp};

use super::forks::{FORK_LIFETIME, two_words};
use crate::machine::base::{DigestHasher, Encoding, ExpiringTable, Input, Schema, layout};
use crate::store::{Batch, Error, Kv, TopicId, prefix};

/// Beyond this many admissions, the oldest is forgotten, and its reader may be sent back once more.
const MAX_ADMISSIONS: usize = 1 << 20;
/// In a crowded table, running readers renew their admissions, so that those of stopped ones go first.
const RENEWAL_AGE: Duration = Duration::from_hours(1);
/// Bounds the time that expiry adds to one entry.
const EXPIRY_STEP: usize = 256;

/// One reader of a consumer group in one queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReaderKey {
    pub topic: TopicId,
    pub queue: QueueId,
    pub group: u64,
    /// True if `id` stands for a client id, and false if it stands for a connection.
    pub is_client: bool,
    pub id: u64,
}

layout!(struct ReaderKey { topic, queue, group, is_client as "kind of reader", id });

impl ReaderKey {
    /// The key that is admitted with every reader of the consumer group.
    pub fn of_whole_group(self) -> Self {
        Self { is_client: false, id: 0, ..self }
    }
}

#[derive(Debug, Clone, Copy)]
struct Admission {
    fork: Timestamp,
    written: Timestamp,
}

#[derive(Debug)]
struct AdmissionSchema;

impl Schema for AdmissionSchema {
    type Key = ReaderKey;
    type Value = Admission;

    const PREFIX: u8 = prefix::ADMISSION;
    const RECORD: &'static str = "admission";

    fn time(admission: &Admission) -> Timestamp {
        admission.written
    }

    fn key_bytes(reader: &ReaderKey) -> impl AsRef<[u8]> {
        let mut key = BytesMut::from(&[Self::PREFIX][..]);
        reader.encode(&mut key);
        key
    }

    fn value_bytes(admission: &Admission) -> impl AsRef<[u8]> {
        two_words(admission.fork.0, admission.written.0)
    }

    fn parse(key: &[u8], value: &[u8]) -> Result<(ReaderKey, Admission), &'static str> {
        let read = |mut record: Input| {
            let reader = ReaderKey::decode(&mut record)?;
            let fork = Timestamp(record.u64()?);
            let written = Timestamp(record.u64()?);
            record.end((reader, Admission { fork, written }))
        };
        read(Input([&key[1..], value].concat().into())).map_err(|_| "key or value is malformed")
    }

    fn fold(fold: DigestHasher, reader: &ReaderKey, admission: &Admission) -> DigestHasher {
        let fold = fold.bytes(Self::key_bytes(reader).as_ref());
        fold.word(admission.fork.0).word(admission.written.0)
    }
}

#[derive(Debug, Default)]
pub struct Admissions {
    by_reader: ExpiringTable<AdmissionSchema>,
}

impl Admissions {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, Error> {
        Ok(Self { by_reader: ExpiringTable::load(kv)? })
    }

    /// The time of the last fork that the reader is known to have passed.
    pub fn last_fork(&self, reader: ReaderKey) -> Option<Timestamp> {
        self.by_reader.get(&reader).map(|admission| admission.fork)
    }

    /// Whether the reader's admission after this fork needs no writing.
    pub fn is_current(&self, reader: ReaderKey, fork: Timestamp, now: Timestamp) -> bool {
        let Some(admission) = self.by_reader.get(&reader) else { return false };
        let is_crowded = self.by_reader.len() > MAX_ADMISSIONS / 2;
        let needs_renewal = is_crowded && admission.written.plus(RENEWAL_AGE) < now;
        admission.fork >= fork && !needs_renewal
    }

    /// Whether any client id of the reader's consumer group is admitted to its queue.
    pub fn has_clients(&self, reader: ReaderKey) -> bool {
        let client = |id| ReaderKey { is_client: true, id, ..reader };
        self.by_reader.range(client(0)..=client(u64::MAX)).next().is_some()
    }

    pub fn admit(&mut self, batch: &mut Batch, reader: ReaderKey, fork: Timestamp, now: Timestamp) {
        for key in [reader, reader.of_whole_group()] {
            let fork = fork.max(self.last_fork(key).unwrap_or_default());
            self.by_reader.put(batch, key, Admission { fork, written: now });
        }

        self.expire(batch, now);
    }

    /// An admission is younger than its fork, so it does not expire before that.
    pub(crate) fn expire(&mut self, batch: &mut Batch, now: Timestamp) {
        for _ in 0..EXPIRY_STEP {
            let is_full = self.by_reader.len() > MAX_ADMISSIONS;
            let is_due = |written: Timestamp| is_full || written.plus(FORK_LIFETIME) < now;
            if self.by_reader.pop_oldest_if(batch, is_due).is_none() {
                return;
            }
        }
    }

    pub(crate) fn remove_topic(&mut self, batch: &mut Batch, topic: TopicId) {
        let first = ReaderKey { topic, queue: QueueId(0), group: 0, is_client: false, id: 0 };
        while let Some((&reader, _)) = self.by_reader.range(first..).next()
            && reader.topic == topic
        {
            self.by_reader.delete(batch, &reader);
        }
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.by_reader.fold(fold)
    }
}
