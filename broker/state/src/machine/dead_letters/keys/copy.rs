//! Queue entries that repeat a message, and their total for each topic. Feature level 10.
//!
//! ```text
//! key    15 | topic id 4 | queue 4 | offset 8      value  length of the message 4
//! key    16 | topic id 4                           value  entries 8 | bytes 8
//! ```

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use bytes::Buf;
use proto::QueueOffset;

use crate::machine::queues::EntryKey;
use crate::machine::queues::keys::consume_queue::entry_key;
use crate::machine::queues::keys::retained::LiveRefs;
use crate::store::prefix::{COPY, COPY_TOTAL};
use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt};

pub(crate) fn put(batch: &mut Batch, entry: EntryKey, len: u32) {
    batch.put(Family::State, &entry_key(COPY, entry), &len.to_be_bytes());
}

pub(crate) fn delete(batch: &mut Batch, entries: &Range<EntryKey>) {
    let from = entry_key(COPY, entries.start);
    let below = entry_key(COPY, entries.end);
    batch.delete_range(Family::State, &from, &below);
}

/// Visits the offset and the length of each copy among these entries.
pub(crate) fn scan(
    kv: &dyn Kv,
    entries: &Range<EntryKey>,
    mut visit: impl FnMut(QueueOffset, u32),
) -> Result<(), Error> {
    let from = entry_key(COPY, entries.start);
    let below = entry_key(COPY, entries.end);

    kv.scan(Family::State, &from, &below, &mut |key, mut value| {
        if key.len() != from.len() || value.len() != 4 {
            return Err(corrupt("copy", "it has a wrong length", key));
        }
        visit(QueueOffset((&key[9..]).get_u64()), value.get_u32());
        Ok(ControlFlow::Continue(()))
    })
}

/// Writes a topic's total, or deletes it if the topic has no copies.
pub(crate) fn put_total(batch: &mut Batch, topic: TopicId, total: LiveRefs) {
    let mut key = [COPY_TOTAL; 5];
    key[1..].copy_from_slice(&topic.0.to_be_bytes());

    if total.references == 0 {
        batch.delete(Family::State, &key);
    } else {
        let value = [total.references.to_be_bytes(), total.bytes.to_be_bytes()];
        batch.put(Family::State, &key, value.as_flattened());
    }
}

pub(crate) fn load_totals(kv: &dyn Kv) -> Result<BTreeMap<TopicId, LiveRefs>, Error> {
    let mut totals = BTreeMap::new();
    kv.scan(Family::State, &[COPY_TOTAL], &[COPY_TOTAL + 1], &mut |key, mut value| {
        if key.len() != 5 || value.len() != 16 {
            return Err(corrupt("copy total", "it has a wrong length", key));
        }
        let total = LiveRefs { references: value.get_u64(), bytes: value.get_u64() };
        totals.insert(TopicId((&key[1..]).get_u32()), total);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(totals)
}
