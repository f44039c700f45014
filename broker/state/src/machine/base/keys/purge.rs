//! Range deletion of the records that belong to a deleted topic, consumer group or offset range.
//!
//! Records whose keys start with a prefix and an id are deleted by key range. A new record kind
//! with such a key must be added to the matching list, or its records leak: ids are never reused,
//! so nothing would read them again.

use crate::store::{self, Batch, ConsumerGroupId, Family, TopicId};

/// Keys `prefix | topic id 4 ..`.
const BY_TOPIC: [u8; 18] = [
    store::prefix::KEY_WINDOW,
    store::prefix::TICKET_SHIFT,
    store::prefix::RESENT,
    store::prefix::QUEUE_CONFIG,
    store::prefix::RESTORE_POINT,
    store::prefix::LITE_TOPIC,
    store::prefix::LITE_NEXT_QUEUE,
    store::prefix::TOPIC_ATTRIBUTES,
    store::prefix::RETRY,
    store::prefix::EXCLUSIVE,
    store::prefix::COPY,
    store::prefix::COPY_TOTAL,
    store::prefix::TOPIC,
    store::prefix::QUEUE_HEAD,
    store::prefix::TOPIC_METADATA,
    store::prefix::DEAD_LETTER,
    store::prefix::REDRIVE,
    store::prefix::RETAINED,
];
/// Keys `prefix | consumer group id 4 ..`, including the per-subscription keys.
const BY_GROUP: [u8; 10] = [
    store::prefix::KEPT_UNREAD,
    store::prefix::HANDOVER,
    store::prefix::SUBSCRIPTION,
    store::prefix::LITE_SUBSCRIPTION,
    store::prefix::GROUP_ATTRIBUTES,
    store::prefix::CONSUMER_GROUP,
    store::prefix::PROGRESS,
    store::prefix::IN_FLIGHT,
    store::prefix::RESET,
    store::prefix::GROUP_METADATA,
];
/// Keys `prefix | consumer group id 4 | topic id 4 ..`.
const BY_SUBSCRIPTION: [u8; 6] = [
    store::prefix::KEPT_UNREAD,
    store::prefix::HANDOVER,
    store::prefix::SUBSCRIPTION,
    store::prefix::PROGRESS,
    store::prefix::IN_FLIGHT,
    store::prefix::RESET,
];

/// Deletes a topic and its queues, but not the consumer groups' state for it.
pub(crate) fn topic(batch: &mut Batch, topic: TopicId) {
    for prefix in BY_TOPIC {
        remove(batch, Family::State, &[&[prefix], &topic.0.to_be_bytes()]);
    }
    remove(batch, Family::Queue, &[&topic.0.to_be_bytes()]);
}

/// Deletes a consumer group and its state for all topics.
pub(crate) fn group(batch: &mut Batch, group: ConsumerGroupId) {
    for prefix in BY_GROUP {
        remove(batch, Family::State, &[&[prefix], &group.0.to_be_bytes()]);
    }
}

/// Deletes one consumer group's state for one topic.
pub(crate) fn subscription(batch: &mut Batch, group: ConsumerGroupId, topic: TopicId) {
    for prefix in BY_SUBSCRIPTION {
        let parts: [&[u8]; 3] = [&[prefix], &group.0.to_be_bytes(), &topic.0.to_be_bytes()];
        remove(batch, Family::State, &parts);
    }
}

/// Deletes the lite subscriptions of a consumer group.
pub(crate) fn lite_subscriptions(batch: &mut Batch, group: ConsumerGroupId) {
    remove(batch, Family::State, &[&[store::prefix::LITE_SUBSCRIPTION], &group.0.to_be_bytes()]);
}

/// Deletes every key that starts with these parts.
fn remove(batch: &mut Batch, family: Family, parts: &[&[u8]]) {
    let from = parts.concat();
    batch.delete_range(family, &from, &after(&from));
}

/// The smallest key that sorts after every key with the prefix `front`.
fn after(front: &[u8]) -> Vec<u8> {
    let mut below = front.to_vec();
    while let Some(last) = below.last_mut() {
        if *last < u8::MAX {
            *last += 1;
            return below;
        }
        below.pop();
    }
    unreachable!("prefixes and ids are never all ones")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{store::Kv, store::memory::Memory};

    #[test]
    fn only_what_begins_so_goes() {
        let kv = Memory::new();
        let mut batch = Batch::default();
        let keys: [&[u8]; 6] = [
            &[store::prefix::QUEUE_HEAD, 0, 0, 0, 255],
            &[store::prefix::QUEUE_HEAD, 0, 0, 0, 255, 0, 0, 0, 1],
            &[store::prefix::QUEUE_HEAD, 0, 0, 0, 255, 255, 255, 255, 255],
            &[store::prefix::QUEUE_HEAD, 0, 0, 1, 0],
            &[store::prefix::QUEUE_HEAD, 0, 0, 0, 254, 255],
            &[store::prefix::PROGRESS, 0, 0, 0, 255],
        ];
        keys.iter().for_each(|key| batch.put(Family::State, key, b""));
        topic(&mut batch, TopicId(255));
        kv.write(&batch).unwrap();
        let left = |key: &&&[u8]| kv.get(Family::State, key).unwrap().is_some();
        assert_eq!(keys.iter().filter(left).collect::<Vec<_>>(), [&keys[3], &keys[4], &keys[5]]);
    }
}
