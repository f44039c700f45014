//! Timer records of pending delayed messages.
//!
//! ```text
//! key    18 | due 8 | number 8
//! value  topic id 4 | queue 4 [| CRC-32 4] | position 8 | length 4 | tag hash 8 | sent 8
//!        [| retry] | key hash 8 * n
//! ```
//! Written by AppendDelayed and SendBack, deleted by Fire and Recall. Keys sort in firing order.
//! The highest bit of the queue field indicates that the value of a retry record follows, and the
//! next bit (feature level 12) the checksum of the message.

use std::ops::ControlFlow;

use bytes::{Buf, BufMut};
use commitlog::position::LogOffset;
use proto::{QueueId, Timestamp};

use crate::machine::base::TimerId;
use crate::machine::queues::keys::consume_queue::{self, Checksum};
use crate::machine::queues::{self, Retry};
use crate::store::{self, Batch, Error, Family, Kv, TopicId, corrupt};

/// A delayed message that has not entered its queue yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timer {
    pub topic: TopicId,
    /// The queue that the message enters when it is due.
    pub queue: QueueId,
    /// Position of the message in the log.
    pub position: LogOffset,
    pub len: u32,
    pub checksum: Checksum,
    /// 0 for a message without a tag.
    pub tag_hash: u64,
    /// When it was stored, in log time.
    pub sent: Timestamp,
    pub key_hashes: Box<[u64]>,
    /// Set for a message that was sent back.
    pub retry: Option<Box<Retry>>,
}

/// The bytes of a value without its optional parts.
const FIXED: usize = 36;
const HAS_RETRY: u32 = 1 << 31;
const RECORD: &str = "timer";

pub(crate) fn put(batch: &mut Batch, id: TimerId, timer: &Timer) {
    batch.put(Family::State, &key(id), &value(timer));
}

pub(crate) fn delete(batch: &mut Batch, id: TimerId) {
    batch.delete(Family::State, &key(id));
}

/// The pending timer with this id, if any.
///
/// # Errors
/// The store cannot be read or holds a corrupt record.
pub fn get(kv: &dyn Kv, id: TimerId) -> Result<Option<Timer>, Error> {
    let key = key(id);
    let read = |bytes: Vec<u8>| {
        parse_value(&bytes).ok_or_else(|| corrupt(RECORD, "value has a wrong length", &key))
    };
    kv.get(Family::State, &key)?.map(read).transpose()
}

/// Visits timers in firing order, starting at `from`, until `visit` breaks.
///
/// # Errors
/// The store cannot be read or holds a corrupt record.
pub(crate) fn scan(
    kv: &dyn Kv,
    from: TimerId,
    mut visit: impl FnMut(TimerId, Timer) -> ControlFlow<()>,
) -> Result<(), Error> {
    kv.scan(Family::State, &key(from), &[store::prefix::TIMER + 1], &mut |key, bytes| {
        let invalid = |problem| corrupt(RECORD, problem, key);
        let id = parse_key(key).ok_or_else(|| invalid("key has a wrong length"))?;
        let timer = parse_value(bytes).ok_or_else(|| invalid("value has a wrong length"))?;
        Ok(visit(id, timer))
    })
}

/// Encodes a timer id so that keys sort like ids.
pub(super) fn id_bytes(prefix: u8, id: TimerId) -> [u8; 17] {
    let mut key = [prefix; 17];
    key[1..9].copy_from_slice(&id.due.0.to_be_bytes());
    key[9..].copy_from_slice(&id.number.to_be_bytes());
    key
}

pub(crate) fn parse_key(key: &[u8]) -> Option<TimerId> {
    let key: &[u8; 17] = key.try_into().ok()?;
    let mut rest = &key[1..];
    Some(TimerId { due: Timestamp(rest.get_u64()), number: rest.get_u64() })
}

fn key(id: TimerId) -> [u8; 17] {
    id_bytes(store::prefix::TIMER, id)
}

fn value(timer: &Timer) -> Vec<u8> {
    let mut out = Vec::with_capacity(FIXED + 4 + 8 * timer.key_hashes.len());
    out.put_u32(timer.topic.0);
    let queue = timer.queue.0 | if timer.retry.is_some() { HAS_RETRY } else { 0 };
    consume_queue::put_queue_and_checksum(&mut out, queue, timer.checksum);
    out.put_u64(timer.position.0);
    out.put_u32(timer.len);
    out.put_u64(timer.tag_hash);
    out.put_u64(timer.sent.0);
    if let Some(retry) = &timer.retry {
        queues::keys::retry::put_value(&mut out, retry);
    }
    timer.key_hashes.iter().for_each(|hash| out.put_u64(*hash));
    out
}

fn parse_value(mut value: &[u8]) -> Option<Timer> {
    let topic = TopicId(value.try_get_u32().ok()?);
    let (queue, checksum) = consume_queue::take_queue_and_checksum(&mut value)?;
    let (mut fixed, mut hashes) = value.split_at_checked(FIXED - 8)?;
    let retry = match queue & HAS_RETRY {
        0 => None,
        _ => Some(Box::new(queues::keys::retry::take_value(&mut hashes)?)),
    };
    if !hashes.len().is_multiple_of(8) {
        return None;
    }
    Some(Timer {
        topic,
        queue: QueueId(queue & !HAS_RETRY),
        position: LogOffset(fixed.get_u64()),
        len: fixed.get_u32(),
        checksum,
        tag_hash: fixed.get_u64(),
        sent: Timestamp(fixed.get_u64()),
        key_hashes: (0..hashes.len() / 8).map(|_| hashes.get_u64()).collect(),
        retry,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::machine::base::limits;

    fn timer(n: [u64; 3], m: [u32; 3], keys: &[u64]) -> Timer {
        Timer {
            topic: TopicId(m[0]),
            queue: QueueId(m[1] % limits::QUEUES),
            position: LogOffset(n[0]),
            len: m[2],
            checksum: None,
            tag_hash: n[1],
            sent: Timestamp(n[2]),
            key_hashes: keys.into(),
            retry: None,
        }
    }

    proptest! {
        #[test]
        fn a_timer_survives_the_store(id: (u64, u64), n: [u64; 3], m: [u32; 3], keys: Vec<u64>) {
            let id = TimerId { due: Timestamp(id.0), number: id.1 };
            prop_assert_eq!(parse_key(&key(id)), Some(id));
            let timer = timer(n, m, &keys);
            prop_assert_eq!(parse_value(&value(&timer)), Some(timer.clone()));
            let retry = Retry { reconsume_times: m[0], origin_id: "o".parse().unwrap() };
            let timer = Timer { retry: Some(Box::new(retry)), ..timer };
            prop_assert_eq!(parse_value(&value(&timer)), Some(timer.clone()));
            let timer = Timer { checksum: m[1].try_into().ok(), ..timer };
            prop_assert_eq!(parse_value(&value(&timer)), Some(timer));
        }

        #[test]
        fn keys_sort_as_timers_fire(a: (u64, u64), b: (u64, u64)) {
            let [a, b] = [a, b].map(|(due, number)| TimerId { due: Timestamp(due), number });
            prop_assert_eq!(key(a).cmp(&key(b)), a.cmp(&b));
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            let _either_way = (parse_key(&bytes), parse_value(&bytes));
        }
    }

    #[test]
    fn golden() {
        let id = TimerId { due: Timestamp(1), number: 2 };
        assert_eq!(key(id), [0x18, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2]);
        let mut expected = vec![0, 0, 0, 3, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 6];
        for number in [7_u64, 8, 9] {
            expected.extend(number.to_be_bytes());
        }
        assert_eq!(value(&timer([5, 7, 8], [3, 4, 6], &[9])), expected);

        let retry = Some(Box::new(Retry { reconsume_times: 1, origin_id: "o".parse().unwrap() }));
        expected[4] = 0x80;
        expected.splice(FIXED..FIXED, *b"\0\0\0\x01\0\x01o");
        let timer = Timer { retry, ..timer([5, 7, 8], [3, 4, 6], &[9]) };
        assert_eq!(value(&timer), expected);

        expected[4] = 0xc0;
        expected.splice(8..8, [0, 0, 0, 10]);
        assert_eq!(value(&Timer { checksum: 10.try_into().ok(), ..timer }), expected);
    }
}
