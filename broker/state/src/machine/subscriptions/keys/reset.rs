//! Reset records: the latest offset reset of a consumer group in a queue.
//!
//! ```text
//! key    28 | consumer group id 4 | topic id 4 | queue 4
//! value  reset 8 | to 8 | pending 1
//! ```
//! Written by ResetOffsets, rewritten when a pull has followed the reset.

use std::ops::ControlFlow;

use bytes::Buf;
use proto::{QueueId, QueueOffset};

use super::progress::ProgressKey;
use crate::store::{self, Batch, ConsumerGroupId, Error, Family, Kv, TopicId, corrupt};

/// A reset of one queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reset {
    /// Identifies the reset; higher than the id of every earlier delivery.
    pub id: u64,
    /// The offset that the group was reset to.
    pub to: QueueOffset,
    /// No pull has followed it yet.
    pub pending: bool,
}

pub(crate) fn put(batch: &mut Batch, place: ProgressKey, reset: &Reset) {
    batch.put(Family::State, &key(place), &value(reset));
}

pub(crate) fn delete(batch: &mut Batch, place: ProgressKey) {
    batch.delete(Family::State, &key(place));
}

/// Visits the resets of every consumer group, by group, topic and queue.
///
/// # Errors
/// The store cannot be read, holds a corrupt record, or `visit` failed.
pub(crate) fn load(
    kv: &dyn Kv,
    mut visit: impl FnMut(ProgressKey, Reset) -> Result<(), &'static str>,
) -> Result<(), Error> {
    let range = ([store::prefix::RESET], [store::prefix::RESET + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, bytes| {
        let invalid = |problem| corrupt("reset", problem, key);
        let place = parse_key(key).ok_or_else(|| invalid("key has a wrong length"))?;
        let reset = parse_value(bytes).ok_or_else(|| invalid("value has a wrong length"))?;
        visit(place, reset).map_err(invalid)?;
        Ok(ControlFlow::Continue(()))
    })
}

fn key(place: ProgressKey) -> [u8; 13] {
    let (group, topic, queue) = place;
    let mut key = [store::prefix::RESET; 13];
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

fn value(reset: &Reset) -> [u8; 17] {
    let mut value = [0; 17];
    value[..8].copy_from_slice(&reset.id.to_be_bytes());
    value[8..16].copy_from_slice(&reset.to.0.to_be_bytes());
    value[16] = reset.pending.into();
    value
}

fn parse_value(value: &[u8]) -> Option<Reset> {
    let value: &[u8; 17] = value.try_into().ok()?;
    let mut rest = &value[..];
    let id = rest.get_u64();
    let to = QueueOffset(rest.get_u64());
    Some(Reset { id, to, pending: rest.get_u8() != 0 })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_reset_survives_the_store(
            group: u32, topic: u32, queue: u32, id: u64, to: u64, pending: bool,
        ) {
            let place = (ConsumerGroupId(group), TopicId(topic), QueueId(queue));
            let reset = Reset { id, to: QueueOffset(to), pending };
            prop_assert_eq!(parse_key(&key(place)), Some(place));
            prop_assert_eq!(parse_value(&value(&reset)), Some(reset));
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            let _either_way = (parse_key(&bytes), parse_value(&bytes));
        }
    }

    #[test]
    fn golden() {
        let place = (ConsumerGroupId(1), TopicId(2), QueueId(3));
        assert_eq!(key(place), [0x28, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3]);
        let reset = Reset { id: 4, to: QueueOffset(5), pending: true };
        assert_eq!(value(&reset), [0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 5, 1]);
    }
}
