//! The message key index, stored as sorted blocks.
//!
//! ```text
//! key    block 8 | topic id 4 | highest hash 8 | chunk 4
//! value  20 * n:  key hash 8 | queue 4 | offset 8
//! ```
//! A block holds the keys of a range of the log, sorted by topic and hash, in chunks of up to
//! [`CHUNK_MAX`]. Blocks are written with ascending keys, so the store never has to merge them. A
//! block is rewritten or deleted when most of its messages have expired. A query reads the blocks
//! that their summaries (`key_summary`) do not rule out.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::{Buf, BufMut};
use proto::{QueueId, QueueOffset};

use super::key_log::KeyIndexEntry;
use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt};

/// Keys in one record: 2.5 KiB.
pub(crate) const CHUNK_MAX: usize = 128;

/// No topic has this id; it marks a block as a summary.
pub(super) const SUMMARY_TOPIC: TopicId = TopicId(u32::MAX);

const ENTRY: usize = 20;
const RECORD: &str = "message key";

/// Writes a block. `keys` are sorted.
///
/// # Panics
/// `keys` are not sorted.
pub(crate) fn put(batch: &mut Batch, block: u64, keys: &[KeyIndexEntry]) {
    assert!(keys.is_sorted(), "a block of keys is sorted");
    let chunks = keys.chunk_by(|a, b| a.topic == b.topic).flat_map(|t| t.chunks(CHUNK_MAX));
    for (number, chunk) in chunks.enumerate() {
        let last = chunk.last().expect("chunks are not empty");
        let number = u32::try_from(number).expect("a block has few chunks");
        let mut value = Vec::with_capacity(chunk.len() * ENTRY);
        for key in chunk {
            value.put_u64(key.hash);
            value.put_u32(key.queue.0);
            value.put_u64(key.offset.0);
        }
        batch.put(Family::Keys, &key(block, last.topic, last.hash, number), &value);
    }
}

/// Deletes a block.
pub(crate) fn delete(batch: &mut Batch, block: u64) {
    let lowest = |block| key(block, TopicId(0), 0, 0);
    batch.delete_range(Family::Keys, &lowest(block), &lowest(block + 1));
}

/// The numbers of the stored blocks, each with whether it is a complete summary. Costs one lookup
/// per block.
pub(crate) fn blocks_and_summaries(kv: &dyn Kv) -> Result<BTreeMap<u64, bool>, Error> {
    let mut found = BTreeMap::new();
    let mut next = Some(0);
    while let Some(block) = next.take() {
        let from = key(block, TopicId(0), 0, 0);
        kv.scan(Family::Keys, &from, &[u8::MAX; 25], &mut |key, _| {
            let (block, topic) = parse_key(key)?;
            found.insert(block, topic == SUMMARY_TOPIC && key.ends_with(&[0; 4]));
            next = Some(block + 1);
            Ok(ControlFlow::Break(()))
        })?;
    }
    Ok(found)
}

/// The keys of a block, sorted.
///
/// # Errors
/// The store cannot be read or holds a corrupt record.
#[cfg(test)]
pub(crate) fn load(kv: &dyn Kv, block: u64) -> Result<Vec<KeyIndexEntry>, Error> {
    let mut keys = Vec::new();
    load_part(kv, block, None, usize::MAX, &mut keys)?;
    Ok(keys)
}

/// Appends about `most` keys of a block to `keys`, from its start or from the record `resume`.
/// Returns the record to resume at, if there is more.
pub(crate) fn load_part(
    kv: &dyn Kv,
    block: u64,
    resume: Option<&[u8]>,
    most: usize,
    keys: &mut Vec<KeyIndexEntry>,
) -> Result<Option<Vec<u8>>, Error> {
    let from = key(block, TopicId(0), 0, 0);
    let below = key(block + 1, TopicId(0), 0, 0);
    let before = keys.len();
    let mut next = None;
    kv.scan(Family::Keys, resume.unwrap_or(&from), &below, &mut |key, value| {
        if keys.len() - before >= most {
            next = Some(key.to_vec());
            return Ok(ControlFlow::Break(()));
        }
        let (_, topic) = parse_key(key)?;
        let (entries, []) = value.as_chunks::<ENTRY>() else {
            return Err(corrupt(RECORD, "value has a wrong length", key));
        };
        keys.extend(entries.iter().map(<[u8; _]>::as_slice).map(|mut entry| KeyIndexEntry {
            topic,
            hash: entry.get_u64(),
            queue: QueueId(entry.get_u32()),
            offset: QueueOffset(entry.get_u64()),
        }));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(next)
}

fn parse_key(key: &[u8]) -> Result<(u64, TopicId), Error> {
    let mut rest: &[u8] =
        <&[u8; 24]>::try_from(key).map_err(|_| corrupt(RECORD, "key has a wrong length", key))?;
    Ok((rest.get_u64(), TopicId(rest.get_u32())))
}

/// Appends to `found` the messages of one block that have this key hash and pass `wanted`, until
/// `found` holds `limit` items.
///
/// # Errors
/// The store cannot be read or holds a corrupt record.
pub(crate) fn find(
    kv: &dyn Kv,
    block: u64,
    topic: TopicId,
    hash: u64,
    limit: usize,
    wanted: &dyn Fn(QueueId, QueueOffset) -> bool,
    found: &mut Vec<(QueueId, QueueOffset)>,
) -> Result<(), Error> {
    let from = key(block, topic, hash, 0);
    let below = key(block, topic, u64::MAX, u32::MAX);
    kv.scan(Family::Keys, &from, &below, &mut |key, value| {
        let (entries, []) = value.as_chunks::<ENTRY>() else {
            return Err(corrupt(RECORD, "value has a wrong length", key));
        };
        for mut entry in entries.iter().map(<[u8; _]>::as_slice) {
            let entry_hash = entry.get_u64();
            if entry_hash > hash || found.len() >= limit {
                return Ok(ControlFlow::Break(()));
            }
            let place = (QueueId(entry.get_u32()), QueueOffset(entry.get_u64()));
            if entry_hash == hash && wanted(place.0, place.1) {
                found.push(place);
            }
        }
        Ok(ControlFlow::Continue(()))
    })
}

pub(crate) fn key(block: u64, topic: TopicId, highest: u64, chunk: u32) -> [u8; 24] {
    let mut key = [0; 24];
    key[..8].copy_from_slice(&block.to_be_bytes());
    key[8..12].copy_from_slice(&topic.0.to_be_bytes());
    key[12..20].copy_from_slice(&highest.to_be_bytes());
    key[20..].copy_from_slice(&chunk.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::{store::kv, store::memory::Memory};

    proptest! {
        /// Uses few distinct hashes, so that equal ones span chunks.
        #[test]
        fn every_message_under_a_key_is_found(
            keys in prop::collection::vec((0..3_u32, 0..4_u64), 0..900),
        ) {
            let mut keys: Vec<_> = keys
                .into_iter()
                .zip(0..)
                .map(|((topic, hash), offset)| KeyIndexEntry {
                    topic: TopicId(topic),
                    hash: hash.wrapping_sub(1),
                    queue: QueueId(1),
                    offset: QueueOffset(offset),
                })
                .collect();
            keys.sort();
            let kv = Memory::new();
            let mut batch = Batch::default();
            put(&mut batch, 7, &keys);
            put(&mut batch, 9, &keys);
            kv.write(&batch).unwrap();
            prop_assert_eq!(load(&kv, 7).unwrap(), keys.clone());
            let expected = if keys.is_empty() { vec![] } else { vec![7, 9] };
            let blocks = BTreeSet::from_iter(blocks_and_summaries(&kv).unwrap().into_keys());
            prop_assert_eq!(blocks, BTreeSet::from_iter(expected));

            for topic in (0..4).map(TopicId) {
                for hash in (0..5_u64).map(|h| h.wrapping_sub(1)) {
                    let mut found = vec![];
                    find(&kv, 7, topic, hash, usize::MAX, &|_, _| true, &mut found).unwrap();
                    let expected = keys.iter().filter(|k| k.topic == topic && k.hash == hash);
                    let expected: Vec<_> = expected.map(|k| (k.queue, k.offset)).collect();
                    prop_assert_eq!(found, expected);
                }
            }
            let mut batch = Batch::default();
            delete(&mut batch, 7);
            kv.write(&batch).unwrap();
            prop_assert_eq!(load(&kv, 7).unwrap(), []);
            prop_assert_eq!(load(&kv, 9).unwrap(), keys);
        }
    }

    #[test]
    fn golden() {
        let mut batch = Batch::default();
        let keyed =
            KeyIndexEntry { topic: TopicId(2), hash: 3, queue: QueueId(4), offset: QueueOffset(5) };
        put(&mut batch, 1, &[keyed]);
        let (family, edit) = batch.changes().next().unwrap();
        let kv::Edit::Put { key, value } = edit else { panic!("{edit:?}") };
        assert_eq!(family, Family::Keys);
        let mut expected = vec![0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 2];
        expected.extend([0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0]);
        assert_eq!(key, expected);
        let mut expected = vec![0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 4];
        expected.extend([0, 0, 0, 0, 0, 0, 0, 5]);
        assert_eq!(value, expected);
    }
}
