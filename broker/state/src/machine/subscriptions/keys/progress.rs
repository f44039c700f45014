//! Progress records: the next offset to deliver, per consumer group and queue.
//!
//! ```text
//! key    05 | consumer group id 4 | topic id 4 | queue 4
//! value  next offset 8
//! ```
//! Every offset below `next` was delivered or filtered out; the in-flight records list those that
//! are not acknowledged yet. A missing record means 0.

use std::ops::ControlFlow;

use bytes::Buf;
use proto::{QueueId, QueueOffset};

use crate::store::{self, Batch, ConsumerGroupId, Error, Family, Kv, TopicId, corrupt};

/// Identifies a queue as consumed by one consumer group.
pub(crate) type ProgressKey = (ConsumerGroupId, TopicId, QueueId);

pub(crate) fn put(batch: &mut Batch, place: ProgressKey, next: QueueOffset) {
    batch.put(Family::State, &key(place), &next.0.to_be_bytes());
}

pub(crate) fn delete(batch: &mut Batch, place: ProgressKey) {
    batch.delete(Family::State, &key(place));
}

/// Visits the progress of every consumer group, by group, topic and queue.
///
/// # Errors
/// The store cannot be read, holds a corrupt record, or `visit` failed.
pub(crate) fn load(
    kv: &dyn Kv,
    mut visit: impl FnMut(ProgressKey, QueueOffset) -> Result<(), &'static str>,
) -> Result<(), Error> {
    let range = ([store::prefix::PROGRESS], [store::prefix::PROGRESS + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, value| {
        let invalid = |problem| corrupt("progress", problem, key);
        let place = parse_key(key).ok_or_else(|| invalid("key has a wrong length"))?;
        let next = value.try_into().map_err(|_| invalid("value has a wrong length"))?;
        visit(place, QueueOffset(u64::from_be_bytes(next))).map_err(invalid)?;
        Ok(ControlFlow::Continue(()))
    })
}

fn key(place: ProgressKey) -> [u8; 13] {
    let (group, topic, queue) = place;
    let mut key = [store::prefix::PROGRESS; 13];
    key[1..5].copy_from_slice(&group.0.to_be_bytes());
    key[5..9].copy_from_slice(&topic.0.to_be_bytes());
    key[9..].copy_from_slice(&queue.0.to_be_bytes());
    key
}

fn parse_key(key: &[u8]) -> Option<ProgressKey> {
    let key: &[u8; 13] = key.try_into().ok()?;
    let mut rest = &key[1..];
    Some((ConsumerGroupId(rest.get_u32()), TopicId(rest.get_u32()), QueueId(rest.get_u32())))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_place_survives_the_store(group: u32, topic: u32, queue: u32) {
            let place = (ConsumerGroupId(group), TopicId(topic), QueueId(queue));
            prop_assert_eq!(parse_key(&key(place)), Some(place));
        }

        #[test]
        fn arbitrary_keys_do_no_harm(bytes: Vec<u8>) {
            prop_assert_eq!(parse_key(&bytes).is_some(), bytes.len() == 13);
        }
    }

    #[test]
    fn golden() {
        let place = (ConsumerGroupId(1), TopicId(2), QueueId(3));
        assert_eq!(key(place), [5, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3]);
    }
}
