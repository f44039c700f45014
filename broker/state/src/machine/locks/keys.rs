//! Queue locks of orderly classic consumers. Feature level 4.
//!
//! ```text
//! key    29 | length 2 | consumer group | length 2 | topic | queue 4
//! value  until 8 | length 2 | client id
//! ```
//! Written by LockQueues; deleted by UnlockQueues, and by the first LockQueues after they expire.

use std::ops::ControlFlow;

use bytes::{Buf, BufMut};
use proto::{ClientId, ConsumerGroup, Queue, QueueId, Timestamp};

use crate::store::{self, Batch, Error, Family, Kv, corrupt};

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

pub(crate) fn put(batch: &mut Batch, locked: &Locked, lock: &Lock) {
    let mut value = lock.until.0.to_be_bytes().to_vec();
    store::text::put(&mut value, lock.client.as_str());
    batch.put(Family::State, &key(locked), &value);
}

pub(crate) fn delete(batch: &mut Batch, locked: &Locked) {
    batch.delete(Family::State, &key(locked));
}

pub(crate) fn load(kv: &dyn Kv, mut visit: impl FnMut(Locked, Lock)) -> Result<(), Error> {
    let from = [store::prefix::QUEUE_LOCK];
    let below = [store::prefix::QUEUE_LOCK + 1];
    kv.scan(Family::State, &from, &below, &mut |key, value| {
        let parsed = parse(&key[1..], value);
        let (locked, lock) = parsed.map_err(|problem| corrupt("queue lock", problem, key))?;
        visit(locked, lock);
        Ok(ControlFlow::Continue(()))
    })
}

fn key(locked: &Locked) -> Vec<u8> {
    let Locked { group, queue } = locked;
    let mut key = vec![store::prefix::QUEUE_LOCK];
    store::text::put(&mut key, group.as_str());
    store::text::put(&mut key, queue.topic.as_str());
    key.put_u32(queue.id.0);
    key
}

fn parse(mut key: &[u8], mut value: &[u8]) -> Result<(Locked, Lock), &'static str> {
    let group = store::text::name(&mut key)?;
    let topic = store::text::name(&mut key)?;
    let id = QueueId(key.try_get_u32().map_err(|_| "key is too short")?);
    let until = Timestamp(value.try_get_u64().map_err(|_| "value is too short")?);
    let client = store::text::name(&mut value)?;
    Ok((Locked { group, queue: Queue { topic, id } }, Lock { until, client }))
}
