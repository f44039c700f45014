//! The readers whose offsets are known to be from after a fork. Feature level 10.
//!
//! ```text
//! key    2c | topic id 4 | queue 4 | consumer group hash 8 | kind of reader 1 | reader 8
//! value  log time of the fork 8 | log time of this record 8
//! ```
//! A consumer group is named by a hash, because a broadcasting one has no id.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use proto::{QueueId, Timestamp};

use super::forks::FORK_LIFETIME;
use crate::machine::base::{DecodeError, DigestHasher, Encoding, Input, layout};
use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt, prefix};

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

    fn stored(&self) -> BytesMut {
        let mut key = BytesMut::from(&[prefix::ADMISSION][..]);
        self.encode(&mut key);
        key
    }
}

#[derive(Debug, Clone, Copy)]
struct Admission {
    fork: Timestamp,
    written: Timestamp,
}

#[derive(Debug, Default)]
pub struct Admissions {
    by_reader: BTreeMap<ReaderKey, Admission>,
    by_age: BTreeSet<(Timestamp, ReaderKey)>,
}

impl Admissions {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, Error> {
        let mut all = Self::default();
        kv.scan(
            Family::State,
            &[prefix::ADMISSION],
            &[prefix::ADMISSION + 1],
            &mut |key, value| {
                let record = Input(Bytes::from([&key[1..], value].concat()));
                let read = all.read(record).map(ControlFlow::Continue);
                read.map_err(|_| corrupt("admission", "key or value is malformed", key))
            },
        )?;
        Ok(all)
    }

    fn read(&mut self, mut record: Input) -> Result<(), DecodeError> {
        let reader = ReaderKey::decode(&mut record)?;
        let fork = Timestamp(record.u64()?);
        let written = Timestamp(record.u64()?);
        self.insert(reader, Admission { fork, written });
        record.end(())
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
            let value = [fork.0, now.0].map(u64::to_be_bytes);
            batch.put(Family::State, &key.stored(), value.as_flattened());
            self.insert(key, Admission { fork, written: now });
        }

        self.expire(batch, now);
    }

    /// An admission is younger than its fork, so it does not expire before that.
    pub(crate) fn expire(&mut self, batch: &mut Batch, now: Timestamp) {
        for _ in 0..EXPIRY_STEP {
            let is_full = self.by_reader.len() > MAX_ADMISSIONS;
            match self.by_age.first() {
                Some(&(written, reader)) if is_full || written.plus(FORK_LIFETIME) < now => {
                    self.remove(batch, reader);
                }
                Some(_) | None => return,
            }
        }
    }

    pub(crate) fn remove_topic(&mut self, batch: &mut Batch, topic: TopicId) {
        let first = ReaderKey { topic, queue: QueueId(0), group: 0, is_client: false, id: 0 };
        while let Some((&reader, _)) = self.by_reader.range(first..).next()
            && reader.topic == topic
        {
            self.remove(batch, reader);
        }
    }

    fn insert(&mut self, reader: ReaderKey, admission: Admission) {
        if let Some(previous) = self.by_reader.insert(reader, admission) {
            self.by_age.remove(&(previous.written, reader));
        }
        self.by_age.insert((admission.written, reader));
    }

    fn remove(&mut self, batch: &mut Batch, reader: ReaderKey) {
        if let Some(admission) = self.by_reader.remove(&reader) {
            self.by_age.remove(&(admission.written, reader));
            batch.delete(Family::State, &reader.stored());
        }
    }

    pub(crate) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        for (reader, admission) in &self.by_reader {
            fold = fold.bytes(&reader.stored()).word(admission.fork.0).word(admission.written.0);
        }
        fold
    }
}
