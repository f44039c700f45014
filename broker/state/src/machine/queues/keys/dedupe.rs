//! Dedup records of recent sends, so that a retried send is not stored twice.
//!
//! ```text
//! key    number of the first 8
//! value  stamp 8 | seen 32 * n:  id 16 | topic id 4 | queue 4 | offset 8
//! ```
//! Recorded sends are numbered consecutively within the broker group. A record holds sends with
//! one stamp; old records are trimmed.

use std::ops::ControlFlow;

use bytes::{Buf, BufMut};
use proto::{QueueId, QueueOffset, Timestamp};

use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt};

const ENTRY_BYTES: usize = 32;

/// A send's dedup id and the location of its message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DedupEntry {
    pub id: u128,
    pub topic: TopicId,
    pub queue: QueueId,
    pub offset: QueueOffset,
}

/// Writes sends with one stamp, the first of which has the number `first`.
pub(crate) fn put(batch: &mut Batch, first: u64, stamp: Timestamp, sends: &[DedupEntry]) {
    batch.put(Family::Dedupe, &first.to_be_bytes(), &value(stamp, sends));
}

/// Visits every record from number `from` on, with the number of its first send, its stamp and its
/// sends.
///
/// # Errors
/// The store cannot be read or holds a corrupt record.
pub(crate) fn load(
    kv: &dyn Kv,
    from: u64,
    mut visit: impl FnMut(u64, Timestamp, Vec<DedupEntry>),
) -> Result<(), Error> {
    kv.scan(Family::Dedupe, &from.to_be_bytes(), &u64::MAX.to_be_bytes(), &mut |key, bytes| {
        let (first, stamp, sends) = parse(key, bytes)?;
        visit(first, stamp, sends);
        Ok(ControlFlow::Continue(()))
    })
}

/// The send with this number, and its stamp. Its record starts at `from` or later.
pub(crate) fn get(kv: &dyn Kv, from: u64, number: u64) -> Result<(DedupEntry, Timestamp), Error> {
    let mut found = None;
    kv.scan(
        Family::Dedupe,
        &from.to_be_bytes(),
        &(number + 1).to_be_bytes(),
        &mut |key, bytes| {
            let (first, stamp, sends) = parse(key, bytes)?;
            let send = usize::try_from(number - first).ok().and_then(|index| sends.get(index));
            found = send.map(|send| (*send, stamp));
            Ok(ControlFlow::Continue(()))
        },
    )?;
    found.ok_or_else(|| corrupt("dedupe", "a send is missing", &number.to_be_bytes()))
}

/// Allows the store to drop the sends below `number`.
///
/// # Errors
/// The store cannot be written.
pub(crate) fn trim(kv: &dyn Kv, number: u64) -> Result<(), Error> {
    kv.trim(Family::Dedupe, &number.to_be_bytes())
}

fn value(stamp: Timestamp, sends: &[DedupEntry]) -> Vec<u8> {
    let mut out = Vec::with_capacity(8 + sends.len() * ENTRY_BYTES);
    out.put_u64(stamp.0);
    for seen in sends {
        out.put_u128(seen.id);
        out.put_u32(seen.topic.0);
        out.put_u32(seen.queue.0);
        out.put_u64(seen.offset.0);
    }
    out
}

fn parse(key: &[u8], value: &[u8]) -> Result<(u64, Timestamp, Vec<DedupEntry>), Error> {
    let invalid = |problem| corrupt("dedupe", problem, key);
    let first = key.try_into().map_err(|_| invalid("key has a wrong length"))?;
    let (stamp, sends) = parse_value(value).ok_or_else(|| invalid("value is not readable"))?;
    Ok((u64::from_be_bytes(first), stamp, sends))
}

fn parse_value(value: &[u8]) -> Option<(Timestamp, Vec<DedupEntry>)> {
    let (stamp, sends) = value.split_at_checked(8)?;
    if !sends.len().is_multiple_of(ENTRY_BYTES) {
        return None;
    }
    let stamp = Timestamp(u64::from_be_bytes(stamp.try_into().ok()?));
    Some((stamp, sends.as_chunks().0.iter().map(parse_entry).collect()))
}

fn parse_entry(bytes: &[u8; ENTRY_BYTES]) -> DedupEntry {
    let mut bytes = bytes.as_slice();
    DedupEntry {
        id: bytes.get_u128(),
        topic: TopicId(bytes.get_u32()),
        queue: QueueId(bytes.get_u32()),
        offset: QueueOffset(bytes.get_u64()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn seen((id, topic, queue, offset): (u128, u32, u32, u64)) -> DedupEntry {
        DedupEntry { id, topic: TopicId(topic), queue: QueueId(queue), offset: QueueOffset(offset) }
    }

    proptest! {
        #[test]
        fn sends_survive_the_store(stamp: u64, sends: Vec<(u128, u32, u32, u64)>) {
            let sends: Vec<_> = sends.into_iter().map(seen).collect();
            let value = value(Timestamp(stamp), &sends);
            prop_assert_eq!(parse_value(&value), Some((Timestamp(stamp), sends)));
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            let readable = bytes.len() >= 8 && (bytes.len() - 8).is_multiple_of(ENTRY_BYTES);
            prop_assert_eq!(parse_value(&bytes).is_some(), readable);
        }
    }

    #[test]
    fn golden() {
        let mut expected = vec![0, 0, 0, 0, 0, 0, 0, 9];
        expected.extend(1_u128.to_be_bytes());
        expected.extend([0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 4]);
        assert_eq!(value(Timestamp(9), &[seen((1, 2, 3, 4))]), expected);
    }
}
