//! Records of lite topics, their subscriptions, and attributes. Feature level 5.
//!
//! ```text
//! 48 | topic id 4 | queue 4     min offset 8 | max offset 8 | digest 8 | first 8 | last 8 | name
//! 49 | topic id 4               the queue id of the next lite topic 4
//! 4a | consumer group id 4 | length 2, client id | lite topic        (no value)
//! 4b | topic id 4               attributes, as in the PutAttributes command
//! 4c | consumer group id 4      the same [| length 2, lite.sub.wildcard]
//! ```

use std::ops::ControlFlow;

use bytes::{Buf, BufMut, Bytes};
use proto::{ClientId, QueueId, QueueOffset, Timestamp, lite::LiteTopic};

use super::queue_head::QueueHead;
use crate::machine::catalog::commands::attributes::{AttributeRecord, Attributes};
use crate::store::{self, Batch, ConsumerGroupId, Error, Family, Kv, TopicId, corrupt};

/// A lite topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiteQueue {
    pub name: LiteTopic,
    pub head: QueueHead,
    /// When its first retained message was stored, if it has one.
    pub first: Timestamp,
    /// When its last message was stored.
    pub last: Timestamp,
}

impl LiteQueue {
    /// Retained messages.
    pub(crate) fn messages(&self) -> u64 {
        self.head.max.0 - self.head.min.0
    }
}

pub(crate) type Parsed = Result<(), &'static str>;

const SHORT: &str = "the record is truncated";

pub(crate) fn put_queue(batch: &mut Batch, topic: TopicId, queue: QueueId, lite: &LiteQueue) {
    let LiteQueue { name, head, first, last } = lite;
    let mut value = Vec::with_capacity(40 + name.as_str().len());
    for word in [head.min.0, head.max.0, head.digest, first.0, last.0] {
        value.put_u64(word);
    }
    value.put_slice(name.as_str().as_bytes());
    batch.put(Family::State, &queue_key(topic, queue), &value);
}

pub(crate) fn delete_queue(batch: &mut Batch, topic: TopicId, queue: QueueId) {
    batch.delete(Family::State, &queue_key(topic, queue));
}

pub(crate) fn load_queues(
    kv: &dyn Kv,
    mut visit: impl FnMut(TopicId, QueueId, LiteQueue) -> Parsed,
) -> Result<(), Error> {
    load(kv, store::prefix::LITE_TOPIC, |id, mut key, mut value| {
        let mut word = || value.try_get_u64().map_err(|_| SHORT);
        let head =
            QueueHead { min: QueueOffset(word()?), max: QueueOffset(word()?), digest: word()? };
        let first = Timestamp(word()?);
        let last = Timestamp(word()?);
        let queue = QueueId(key.try_get_u32().map_err(|_| SHORT)?);
        visit(TopicId(id), queue, LiteQueue { name: name(value)?, head, first, last })
    })
}

pub(crate) fn put_next_queue(batch: &mut Batch, topic: TopicId, next: QueueId) {
    batch.put(Family::State, &key(store::prefix::LITE_NEXT_QUEUE, topic.0), &next.0.to_be_bytes());
}

pub(crate) fn load_next_queues(
    kv: &dyn Kv,
    mut visit: impl FnMut(TopicId, QueueId) -> Parsed,
) -> Result<(), Error> {
    load(kv, store::prefix::LITE_NEXT_QUEUE, |id, _, mut value| {
        visit(TopicId(id), QueueId(value.try_get_u32().map_err(|_| SHORT)?))
    })
}

/// Adds or removes a subscription.
pub(crate) fn set_subscription(
    batch: &mut Batch,
    group: ConsumerGroupId,
    client: &ClientId,
    name: &LiteTopic,
    subscribed: bool,
) {
    let mut key = key(store::prefix::LITE_SUBSCRIPTION, group.0);
    store::text::put(&mut key, client.as_str());
    key.put_slice(name.as_str().as_bytes());
    if subscribed {
        batch.put(Family::State, &key, &[]);
    } else {
        batch.delete(Family::State, &key);
    }
}

pub(crate) fn load_subscriptions(
    kv: &dyn Kv,
    mut visit: impl FnMut(ConsumerGroupId, ClientId, LiteTopic) -> Parsed,
) -> Result<(), Error> {
    load(kv, store::prefix::LITE_SUBSCRIPTION, |id, mut key, _| {
        visit(ConsumerGroupId(id), store::text::name(&mut key)?, name(key)?)
    })
}

/// `id` is that of the topic or consumer group.
pub(crate) fn put_attributes(batch: &mut Batch, id: u32, record: &AttributeRecord) {
    let prefix = match record.attributes {
        Attributes::Topic(..) => store::prefix::TOPIC_ATTRIBUTES,
        Attributes::Group(..) => store::prefix::GROUP_ATTRIBUTES,
    };
    batch.put(Family::State, &key(prefix, id), &record.encode());
}

pub(crate) fn delete_group_attributes(batch: &mut Batch, id: ConsumerGroupId) {
    batch.delete(Family::State, &key(store::prefix::GROUP_ATTRIBUTES, id.0));
}

pub(crate) fn load_attributes(
    kv: &dyn Kv,
    mut visit: impl FnMut(u32, AttributeRecord),
) -> Result<(), Error> {
    [store::prefix::TOPIC_ATTRIBUTES, store::prefix::GROUP_ATTRIBUTES].into_iter().try_for_each(
        |prefix| {
            load(kv, prefix, |id, _, value| {
                let decoded = AttributeRecord::decode(Bytes::copy_from_slice(value));
                visit(id, decoded.map_err(|_| "the attributes cannot be decoded")?);
                Ok(())
            })
        },
    )
}

/// Visits the records under a prefix: the id, the rest of the key, and the value.
fn load(
    kv: &dyn Kv,
    prefix: u8,
    mut visit: impl FnMut(u32, &[u8], &[u8]) -> Parsed,
) -> Result<(), Error> {
    kv.scan(Family::State, &[prefix], &[prefix + 1], &mut |key, value| {
        let mut rest = &key[1..];
        let id = rest.try_get_u32().map_err(|_| SHORT);
        let parsed = id.and_then(|id| visit(id, rest, value));
        parsed.map_err(|problem| corrupt(store::prefix::kind(Family::State, key), problem, key))?;
        Ok(ControlFlow::Continue(()))
    })
}

fn key(prefix: u8, id: u32) -> Vec<u8> {
    let mut key = Vec::with_capacity(9);
    key.put_u8(prefix);
    key.put_u32(id);
    key
}

fn queue_key(topic: TopicId, queue: QueueId) -> Vec<u8> {
    let mut key = key(store::prefix::LITE_TOPIC, topic.0);
    key.put_u32(queue.0);
    key
}

fn name(bytes: &[u8]) -> Result<LiteTopic, &'static str> {
    str::from_utf8(bytes).ok().and_then(|text| text.parse().ok()).ok_or("the name is invalid")
}
