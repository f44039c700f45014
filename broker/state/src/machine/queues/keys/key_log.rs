//! The key log: message keys that are not in a sealed block yet, in arrival order.
//!
//! ```text
//! key    number of the first 8
//! value  24 * n:  topic id 4 | key hash 8 | queue 4 | offset 8
//! ```
//! Keys are numbered consecutively within the broker group. Inserting them into a sorted index one
//! by one would be the most expensive part of an append, so they are buffered here and sorted per
//! block; see `message_key`. Records that sealed blocks cover are trimmed.

use std::ops::ControlFlow;

use bytes::{Buf, BufMut};
use proto::{QueueId, QueueOffset};

use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt};

const ENTRY_BYTES: usize = 24;

/// A key index entry: a key hash and its message's location. Sorts by topic, then hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyIndexEntry {
    pub topic: TopicId,
    pub hash: u64,
    pub queue: QueueId,
    pub offset: QueueOffset,
}

/// Writes keys, the first of which has the number `first`.
pub(crate) fn put(batch: &mut Batch, first: u64, keys: &[KeyIndexEntry]) {
    batch.put(Family::KeyLog, &first.to_be_bytes(), &value(keys));
}

/// Every key from number `from` on, in order.
///
/// # Errors
/// The store cannot be read or holds a corrupt record.
pub(crate) fn load(kv: &dyn Kv, from: u64) -> Result<Vec<KeyIndexEntry>, Error> {
    let mut keys = Vec::new();
    kv.scan(Family::KeyLog, &from.to_be_bytes(), &u64::MAX.to_be_bytes(), &mut |key, bytes| {
        let more = parse_value(bytes)
            .ok_or_else(|| corrupt("key log", "value has a wrong length", key))?;
        keys.extend(more);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(keys)
}

/// Allows the store to drop the keys below `number`.
///
/// # Errors
/// The store cannot be written.
pub(crate) fn trim(kv: &dyn Kv, number: u64) -> Result<(), Error> {
    kv.trim(Family::KeyLog, &number.to_be_bytes())
}

fn value(keys: &[KeyIndexEntry]) -> Vec<u8> {
    let mut out = Vec::with_capacity(keys.len() * ENTRY_BYTES);
    for key in keys {
        out.put_u32(key.topic.0);
        out.put_u64(key.hash);
        out.put_u32(key.queue.0);
        out.put_u64(key.offset.0);
    }
    out
}

fn parse_value(value: &[u8]) -> Option<impl Iterator<Item = KeyIndexEntry>> {
    let (entries, []) = value.as_chunks::<ENTRY_BYTES>() else { return None };
    Some(entries.iter().map(<[u8; _]>::as_slice).map(|mut bytes| KeyIndexEntry {
        topic: TopicId(bytes.get_u32()),
        hash: bytes.get_u64(),
        queue: QueueId(bytes.get_u32()),
        offset: QueueOffset(bytes.get_u64()),
    }))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn keyed((topic, hash, queue, offset): (u32, u64, u32, u64)) -> KeyIndexEntry {
        KeyIndexEntry {
            topic: TopicId(topic),
            hash,
            queue: QueueId(queue),
            offset: QueueOffset(offset),
        }
    }

    proptest! {
        #[test]
        fn keys_survive_the_store(keys: Vec<(u32, u64, u32, u64)>) {
            let keys: Vec<_> = keys.into_iter().map(keyed).collect();
            prop_assert_eq!(parse_value(&value(&keys)).unwrap().collect::<Vec<_>>(), keys);
        }
    }

    #[test]
    fn golden() {
        let mut expected = vec![0, 0, 0, 1];
        expected.extend(2_u64.to_be_bytes());
        expected.extend([0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 4]);
        assert_eq!(value(&[keyed((1, 2, 3, 4))]), expected);
    }
}
