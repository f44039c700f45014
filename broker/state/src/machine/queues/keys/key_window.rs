//! The records of topics that store each key once.
//!
//! ```text
//! state  51 | topic id 4                          value  first 8 | next 8 | digest 8
//!                                                        [| purged before 8 | lost before 8]
//! queue  topic id 4 | ffffffcd | first number 8   value  key record * n
//!
//! key record  key 16 | stamp 8 | CRC-32 of the body 4 | location | id length 1 | message id [| digests]
//! location    00 queue 4, offset 8 | 01 due 8, timer number 8 | 02 transaction 8
//! ```
//! A topic's keys are numbered in arrival order, so they are appended like a consume queue, and are
//! kept beside those. A run holds the keys that were written together, all of one page.
//!
//! From feature level 10 on, a message's record has digests, and 80 added to its location's tag.
//! A record without a message id stands for the rollback or the recall of its location.

use std::ops::{ControlFlow, Range};

use bytes::{Buf, BufMut, Bytes};
use proto::placement::Digests;
use proto::{QueueId, QueueOffset, Timestamp};

use super::send_key::{SendKey, alias_keys, decode_digests, decode_message_id, encode_digests};
use crate::machine::base::{Location, TimerId};
use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt, prefix};

/// Takes the place of a queue id in the keys of runs. No real queue has it.
const KEYS_QUEUE: u32 = u32::MAX - 50;
const HAS_DIGESTS: u8 = 0x80;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRecord {
    pub key: u128,
    pub stamp: Timestamp,
    pub body_checksum: u32,
    pub location: Location,
    /// At most 255 bytes.
    pub message_id: Bytes,
    /// A record of feature level 9 has none, and its key is the coarse one.
    pub digests: Option<Digests>,
}

impl KeyRecord {
    pub(crate) fn new(key: &SendKey, stamp: Timestamp, location: Location) -> Self {
        let SendKey { key, body_checksum, message_id, digests, .. } = key.clone();
        Self { key, stamp, body_checksum, location, message_id, digests: Some(digests) }
    }

    pub(crate) fn index_keys(&self) -> impl Iterator<Item = u128> {
        std::iter::once(self.key).chain(self.digests.iter().flat_map(alias_keys))
    }

    pub fn has_body_of(&self, key: &SendKey) -> bool {
        match &self.digests {
            Some(digests) => digests.body == key.digests.body,
            None => self.body_checksum == key.body_checksum,
        }
    }

    pub fn has_content_of(&self, key: &SendKey) -> bool {
        match &self.digests {
            Some(digests) => digests.content == key.digests.content,
            // Another message with this body may have another tag or time.
            None => self.has_body_of(key) && self.message_id == key.message_id,
        }
    }

    /// Whether a message with this record's key is another message, at this feature level.
    pub fn conflicts_with(&self, key: &SendKey, level: u32) -> bool {
        match &self.digests {
            Some(digests) => key.conflicts_with(digests, level),
            None => !self.has_body_of(key),
        }
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        let flags = if self.digests.is_some() { HAS_DIGESTS } else { 0 };
        out.put_u128(self.key);
        out.put_u64(self.stamp.0);
        out.put_u32(self.body_checksum);
        match self.location {
            Location::Queue(queue, offset) => {
                out.put_u8(flags);
                out.put_u32(queue.0);
                out.put_u64(offset.0);
            }
            Location::Timer(TimerId { due, number }) => {
                out.put_u8(flags | 1);
                out.put_u64(due.0);
                out.put_u64(number);
            }
            Location::Half(transaction) => {
                out.put_u8(flags | 2);
                out.put_u64(transaction);
            }
        }
        out.put_u8(u8::try_from(self.message_id.len()).expect("the command bounds it"));
        out.put_slice(&self.message_id);
        if let Some(digests) = &self.digests {
            encode_digests(digests, out);
        }
    }

    /// Reads the next record of `input`; `None` if it is malformed.
    pub fn decode(input: &mut Bytes) -> Option<Self> {
        let key = input.try_get_u128().ok()?;
        let stamp = Timestamp(input.try_get_u64().ok()?);
        let body_checksum = input.try_get_u32().ok()?;
        let tag = input.try_get_u8().ok()?;
        let location = match tag & !HAS_DIGESTS {
            0 => {
                let queue = QueueId(input.try_get_u32().ok()?);
                Location::Queue(queue, QueueOffset(input.try_get_u64().ok()?))
            }
            1 => {
                let due = Timestamp(input.try_get_u64().ok()?);
                Location::Timer(TimerId { due, number: input.try_get_u64().ok()? })
            }
            2 => Location::Half(input.try_get_u64().ok()?),
            _ => return None,
        };
        let message_id = decode_message_id(input)?;
        let digests = if tag & HAS_DIGESTS == 0 { None } else { Some(decode_digests(input)?) };
        Some(Self { key, stamp, body_checksum, location, message_id, digests })
    }
}

/// The numbers of a topic's keys, and the digest of all that it ever had.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) first: u64,
    pub(crate) next: u64,
    pub(crate) digest: u64,
    /// An operator has purged the messages that were enqueued before this time.
    pub(crate) purged_before: Timestamp,
    /// A restore has lost some of the messages that were stored before this time.
    pub(crate) lost_before: Timestamp,
}

impl Head {
    pub(crate) fn words(self) -> impl Iterator<Item = u64> {
        // Feature level 9 has neither time.
        let times =
            Some([self.purged_before.0, self.lost_before.0]).filter(|times| *times != [0, 0]);
        [self.first, self.next, self.digest].into_iter().chain(times.into_iter().flatten())
    }
}

pub(crate) fn put_head(batch: &mut Batch, topic: TopicId, head: Head) {
    let key = [&[prefix::KEY_WINDOW][..], &topic.0.to_be_bytes()].concat();
    let value: Vec<u8> = head.words().flat_map(u64::to_be_bytes).collect();
    batch.put(Family::State, &key, &value);
}

pub(crate) fn load_heads(kv: &dyn Kv) -> Result<Vec<(TopicId, Head)>, Error> {
    let mut heads = Vec::new();
    kv.scan(
        Family::State,
        &[prefix::KEY_WINDOW],
        &[prefix::KEY_WINDOW + 1],
        &mut |key, mut value| {
            if !matches!((key.len(), value.len()), (5, 24 | 40)) {
                return Err(corrupt("key window", "key or value has a wrong length", key));
            }
            let head = Head {
                first: value.get_u64(),
                next: value.get_u64(),
                digest: value.get_u64(),
                purged_before: Timestamp(value.try_get_u64().unwrap_or(0)),
                lost_before: Timestamp(value.try_get_u64().unwrap_or(0)),
            };
            heads.push((TopicId((&key[1..]).get_u32()), head));
            Ok(ControlFlow::Continue(()))
        },
    )?;
    Ok(heads)
}

pub(crate) fn put_run(batch: &mut Batch, topic: TopicId, first: u64, records: &[u8]) {
    batch.put(Family::Queue, &run_key(topic, first), records);
}

/// Visits the keys of the runs that begin within `numbers`, each with its number.
pub(crate) fn scan(
    kv: &dyn Kv,
    topic: TopicId,
    numbers: Range<u64>,
    mut visit: impl FnMut(u64, KeyRecord),
) -> Result<(), Error> {
    let from = run_key(topic, numbers.start);
    kv.scan(Family::Queue, &from, &run_key(topic, numbers.end), &mut |key, value| {
        let invalid = || corrupt("deduplication keys", "the run is not readable", key);
        let mut number = u64::from_be_bytes(key[8..].try_into().map_err(|_| invalid())?);
        let mut records = Bytes::copy_from_slice(value);
        while !records.is_empty() {
            visit(number, KeyRecord::decode(&mut records).ok_or_else(invalid)?);
            number += 1;
        }
        Ok(ControlFlow::Continue(()))
    })
}

pub(crate) fn delete(batch: &mut Batch, topic: TopicId, numbers: Range<u64>) {
    batch.delete_range(Family::Queue, &run_key(topic, numbers.start), &run_key(topic, numbers.end));
}

fn run_key(topic: TopicId, first: u64) -> [u8; 16] {
    let mut key = [0; 16];
    let mut out = &mut key[..];
    out.put_u32(topic.0);
    out.put_u32(KEYS_QUEUE);
    out.put_u64(first);
    key
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    #[test]
    fn golden() {
        let timer = TimerId { due: Timestamp(4), number: 5 };
        let locations = [
            (Location::Queue(QueueId(4), QueueOffset(5)), "00 00000004 0000000000000005"),
            (Location::Timer(timer), "01 0000000000000004 0000000000000005"),
            (Location::Half(4), "02 0000000000000004"),
        ];
        for (location, expected) in locations {
            let message_id = Bytes::from_static(b"id");
            let record = KeyRecord {
                key: 1,
                stamp: Timestamp(2),
                body_checksum: 3,
                location,
                message_id,
                digests: None,
            };
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            let expected = format!("{:032x} {:016x} 00000003 {expected} 02 6964", 1, 2);
            assert_eq!(hex::encode(&bytes), expected.replace(' ', ""));
            assert_eq!(KeyRecord::decode(&mut bytes.into()), Some(record));
        }
        assert_eq!(hex::encode(run_key(TopicId(1), 2)), "00000001ffffffcd0000000000000002");

        let kv = Memory::new();
        let mut batch = Batch::default();
        put_head(&mut batch, TopicId(1), Head { first: 2, next: 3, digest: 4, ..Head::default() });
        kv.write(&batch).unwrap();
        let value = kv.get(Family::State, b"\x51\0\0\0\x01").unwrap().unwrap();
        assert_eq!(hex::encode(value), format!("{:016x}{:016x}{:016x}", 2, 3, 4));
    }

    #[test]
    fn golden_of_level_10() {
        let record = KeyRecord {
            key: 1,
            stamp: Timestamp(2),
            body_checksum: 3,
            location: Location::Queue(QueueId(4), QueueOffset(5)),
            message_id: "id".into(),
            digests: Some(Digests { body: 6, content: 7, aliases: vec![8] }),
        };
        let expected = "00000000000000000000000000000001 0000000000000002 00000003 \
            80 00000004 0000000000000005 02 6964 \
            0000000000000006 0000000000000007 01 0000000000000008";
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        assert_eq!(hex::encode(&bytes), expected.replace(' ', ""));
        assert_eq!(KeyRecord::decode(&mut bytes.into()), Some(record));

        let head = Head {
            first: 2,
            next: 3,
            digest: 4,
            purged_before: Timestamp(5),
            lost_before: Timestamp(6),
        };
        let kv = Memory::new();
        let mut batch = Batch::default();
        put_head(&mut batch, TopicId(1), head);
        kv.write(&batch).unwrap();
        let value = kv.get(Family::State, b"\x51\0\0\0\x01").unwrap().unwrap();
        assert_eq!(
            hex::encode(value),
            format!("{:016x}{:016x}{:016x}{:016x}{:016x}", 2, 3, 4, 5, 6)
        );
        assert_eq!(load_heads(&kv).unwrap(), [(TopicId(1), head)]);
    }
}
