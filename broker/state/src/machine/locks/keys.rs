//! Queue locks of orderly classic consumers. Feature level 4.
//!
//! ```text
//! key    29 | length 2 | consumer group | length 2 | topic | queue 4
//! value  until 8 | length 2 | client id
//! ```
//! Written by LockQueues; deleted by UnlockQueues, and by the first LockQueues after they expire.

use bytes::{Buf, BufMut};
use proto::{ClientId, ConsumerGroup, Queue, QueueId, Timestamp};

use crate::machine::base::{DigestHasher, Schema};
use crate::store;

/// The key of a lock. The digest and range scans depend on the order of the fields.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Locked {
    pub(crate) group: ConsumerGroup,
    pub(crate) queue: Queue,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lock {
    /// In log time.
    pub(crate) until: Timestamp,
    pub(crate) client: ClientId,
}

#[derive(Debug)]
pub(crate) struct LockSchema;

impl Schema for LockSchema {
    type Key = Locked;
    type Value = Lock;

    const PREFIX: u8 = store::prefix::QUEUE_LOCK;
    const RECORD: &'static str = "queue lock";

    fn time(lock: &Lock) -> Timestamp {
        lock.until
    }

    fn key_bytes(Locked { group, queue }: &Locked) -> impl AsRef<[u8]> {
        let mut key = vec![Self::PREFIX];
        store::text::put(&mut key, group.as_str());
        store::text::put(&mut key, queue.topic.as_str());
        key.put_u32(queue.id.0);
        key
    }

    fn value_bytes(lock: &Lock) -> impl AsRef<[u8]> {
        let mut value = lock.until.0.to_be_bytes().to_vec();
        store::text::put(&mut value, lock.client.as_str());
        value
    }

    fn parse(key: &[u8], mut value: &[u8]) -> Result<(Locked, Lock), &'static str> {
        let mut key = &key[1..];
        let group = store::text::name(&mut key)?;
        let topic = store::text::name(&mut key)?;
        let id = QueueId(key.try_get_u32().map_err(|_| "key is too short")?);

        let until = Timestamp(value.try_get_u64().map_err(|_| "value is too short")?);
        let client = store::text::name(&mut value)?;
        Ok((Locked { group, queue: Queue { topic, id } }, Lock { until, client }))
    }

    fn fold(fold: DigestHasher, Locked { group, queue }: &Locked, lock: &Lock) -> DigestHasher {
        let names = [group.as_str(), queue.topic.as_str(), lock.client.as_str()];
        let fold = names.iter().fold(fold, |fold, name| fold.bytes(name.as_bytes()));
        fold.word(queue.id.0.into()).word(lock.until.0)
    }
}
