//! The records of tiered storage. Feature level 8. The values are Protobuf messages.
//!
//! ```text
//! key    60                                        value  TierHeader
//! key    61 | topic id 4                           value  TieredTopic
//! key    62 | log time 8 | topic id 4 | number 8   no value: Dropped
//! key    63 | topic id 4 | number 8                value  ObjectRecord
//! ```
//! They outlive a deleted topic until its objects are deleted.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use bytes::Buf;
use prost::Message;
use proto::Timestamp;

use super::object::{ObjectId, ObjectRecord};
use crate::store::kv::corrupt;
use crate::store::{Error, Family, Kv, TopicId, prefix};

const RECORD: &str = "tiered storage";
pub(super) const HEADER_KEY: [u8; 1] = [prefix::TIER];

#[derive(Clone, PartialEq, Eq, Message)]
pub struct TierHeader {
    /// The last `tier.url` that was found to reach the objects.
    #[prost(string, tag = "1")]
    pub url: String,
    /// The directory of new objects. A restore clears it.
    #[prost(fixed64, optional, tag = "2")]
    pub directory: Option<u64>,
    /// The directories of the broker groups that this one was restored from.
    #[prost(fixed64, repeated, tag = "3")]
    pub inherited: Vec<u64>,
    /// When an operator allowed deletions there, in log time.
    #[prost(uint64, optional, tag = "4")]
    pub adopted: Option<u64>,
    #[prost(uint64, tag = "5")]
    pub next_serial: u64,
}

impl TierHeader {
    /// The directory of the latest objects, which may be a predecessor's.
    pub fn last_directory(&self) -> Option<u64> {
        self.directory.or(self.inherited.last().copied())
    }
}

/// A topic's objects by number: `forgotten <= first <= offloaded <= next`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TieredTopic {
    /// Objects below it have no record.
    #[prost(uint64, tag = "1")]
    pub forgotten: u64,
    /// Objects below it are dropped: they have no retained message.
    #[prost(uint64, tag = "2")]
    pub first: u64,
    /// The messages of the objects below it have left the replicas.
    #[prost(uint64, tag = "3")]
    pub(crate) offloaded: u64,
    #[prost(uint64, tag = "4")]
    pub next: u64,
    /// The end of the offloaded and of the uploaded messages, by queue.
    #[prost(uint64, repeated, tag = "5")]
    pub(crate) offloaded_to: Vec<u64>,
    #[prost(uint64, repeated, tag = "6")]
    pub uploaded_to: Vec<u64>,
    /// The size of the live objects.
    #[prost(uint64, tag = "7")]
    pub size: u64,
    /// The size of the messages in the live objects that are offloaded.
    #[prost(uint64, tag = "8")]
    pub offloaded_bytes: u64,
    /// Covers every object record that the topic ever had.
    #[prost(fixed64, tag = "9")]
    pub(crate) digest: u64,
}

impl TieredTopic {
    pub(super) fn assert_consistent(&self) {
        let numbers = [self.forgotten, self.first, self.offloaded, self.next];
        assert!(numbers.is_sorted(), "object numbers are out of order: {self:?}");
        if self.live().is_empty() {
            assert_eq!(self.size, 0, "only live objects count for the size");
        }
        if self.cold().is_empty() {
            assert_eq!(self.offloaded_bytes, 0, "only offloaded objects count as offloaded");
        }
    }

    pub fn live(&self) -> Range<u64> {
        self.first..self.next
    }

    /// The live objects that are the only copy of their messages.
    pub fn cold(&self) -> Range<u64> {
        self.first..self.offloaded
    }
}

/// The objects of a topic below `end` were dropped by this time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dropped {
    pub(crate) time: Timestamp,
    pub end: ObjectId,
}

pub(super) fn topic_key(topic: TopicId) -> Vec<u8> {
    [&[prefix::TIERED_TOPIC][..], &topic.0.to_be_bytes()].concat()
}

pub(super) fn object_key(id: ObjectId) -> Vec<u8> {
    [&[prefix::TIER_OBJECT][..], &id.topic.0.to_be_bytes(), &id.number.to_be_bytes()].concat()
}

pub(super) fn dropped_key(Dropped { time, end }: Dropped) -> Vec<u8> {
    [&[prefix::TIER_DROPPED][..], &time.0.to_be_bytes(), &object_key(end)[1..]].concat()
}

fn decode<M: Message + Default>(key: &[u8], value: &[u8]) -> Result<M, Error> {
    M::decode(value).map_err(|_| corrupt(RECORD, "value is not readable", key))
}

/// The `len` bytes after the prefix.
fn fields(key: &[u8], len: usize) -> Result<&[u8], Error> {
    let fields = key.get(1..).filter(|fields| fields.len() == len);
    fields.ok_or_else(|| corrupt(RECORD, "key has a wrong length", key))
}

pub(super) fn load_header(kv: &dyn Kv) -> Result<TierHeader, Error> {
    decode(&HEADER_KEY, &kv.get(Family::State, &HEADER_KEY)?.unwrap_or_default())
}

pub(super) fn load_topics(kv: &dyn Kv) -> Result<BTreeMap<TopicId, TieredTopic>, Error> {
    let mut topics = BTreeMap::new();
    let from = [prefix::TIERED_TOPIC];
    let below = [prefix::TIERED_TOPIC + 1];
    kv.scan(Family::State, &from, &below, &mut |key, value| {
        topics.insert(TopicId(fields(key, 4)?.get_u32()), decode(key, value)?);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(topics)
}

pub(super) fn get_object(kv: &dyn Kv, id: ObjectId) -> Result<ObjectRecord, Error> {
    let key = object_key(id);
    let value = kv.get(Family::State, &key)?;
    decode(&key, &value.ok_or_else(|| corrupt(RECORD, "an object has no record", &key))?)
}

/// The oldest drops before a time that `is_wanted` accepts.
pub fn dropped_before(
    kv: &dyn Kv,
    time: Timestamp,
    limit: usize,
    mut is_wanted: impl FnMut(Dropped) -> bool,
) -> Result<Vec<Dropped>, Error> {
    let below = dropped_key(Dropped { time, end: ObjectId { topic: TopicId(0), number: 0 } });
    let mut found = Vec::new();
    kv.scan(Family::State, &[prefix::TIER_DROPPED], &below, &mut |key, _| {
        let mut key = fields(key, 20)?;
        let time = Timestamp(key.get_u64());
        let end = ObjectId { topic: TopicId(key.get_u32()), number: key.get_u64() };
        found.extend(Some(Dropped { time, end }).filter(|dropped| is_wanted(*dropped)));
        Ok(if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(found)
}
