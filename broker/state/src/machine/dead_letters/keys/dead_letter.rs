//! Origin records of dead letters.
//!
//! ```text
//! key    10 | topic id 4 | queue 4 | offset 8       of the dead-letter queue
//! value  topic id 4 | queue 4 | offset 8 | attempts 4
//! ```
//! Written when a message is dead-lettered, read when it is redriven, and deleted when the dead
//! letter expires.

use std::ops::Range;

use bytes::{Buf, BufMut};
use proto::{QueueId, QueueOffset};

use crate::machine::queues::EntryKey;
use crate::machine::queues::keys::consume_queue::entry_key;
use crate::store::{self, Batch, Error, Family, Kv, TopicId, corrupt};

/// The original queue entry of a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Origin {
    pub topic: TopicId,
    pub queue: QueueId,
    pub offset: QueueOffset,
    /// Number of delivery attempts made.
    pub attempts: u32,
}

pub(crate) fn put(batch: &mut Batch, place: EntryKey, origin: &Origin) {
    batch.put(Family::State, &key(place), &value(origin));
}

/// The origin of the message at `place`, if it is a dead letter.
///
/// # Errors
/// The store cannot be read, or the record is corrupt.
pub(crate) fn get(kv: &dyn Kv, place: EntryKey) -> Result<Option<Origin>, Error> {
    let key = key(place);
    let Some(value) = kv.get(Family::State, &key)? else { return Ok(None) };
    let invalid = || corrupt("dead letter", "value has a wrong length", &key);
    parse_value(&value).ok_or_else(invalid).map(Some)
}

pub(crate) fn key(place: EntryKey) -> [u8; 17] {
    entry_key(store::prefix::DEAD_LETTER, place)
}

fn value(origin: &Origin) -> Vec<u8> {
    let mut out = Vec::with_capacity(20);
    out.put_u32(origin.topic.0);
    out.put_u32(origin.queue.0);
    out.put_u64(origin.offset.0);
    out.put_u32(origin.attempts);
    out
}

fn parse_value(value: &[u8]) -> Option<Origin> {
    let mut rest: &[u8] = <&[u8; 20]>::try_from(value).ok()?;
    Some(Origin {
        topic: TopicId(rest.get_u32()),
        queue: QueueId(rest.get_u32()),
        offset: QueueOffset(rest.get_u64()),
        attempts: rest.get_u32(),
    })
}

/// Deletes the origin records of these dead letters.
pub(crate) fn delete(batch: &mut Batch, topic: TopicId, queue: QueueId, of: &Range<QueueOffset>) {
    let [from, below] = [of.start, of.end].map(|offset| key((topic, queue, offset)));
    batch.delete_range(Family::State, &from, &below);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden() {
        let place = (TopicId(1), QueueId(2), QueueOffset(3));
        assert_eq!(key(place), [0x10, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3]);
        let origin =
            Origin { topic: TopicId(4), queue: QueueId(5), offset: QueueOffset(6), attempts: 7 };
        let bytes = [0, 0, 0, 4, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 7];
        assert_eq!(value(&origin), bytes);
        assert_eq!(parse_value(&bytes), Some(origin));
        assert_eq!(parse_value(&bytes[1..]), None);
    }
}
