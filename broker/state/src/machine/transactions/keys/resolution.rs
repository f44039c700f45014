//! Resolution records of recently ended transactions, which detect a repeated verdict.
//!
//! ```text
//! key    21 | when it ended 8 | transaction 8
//! value  topic id 4 | verdict 1
//! ```
//! Written by EndTransaction, which also deletes expired ones.

use std::ops::ControlFlow;

use bytes::Buf;
use proto::Timestamp;

use crate::machine::transactions::commands::{Verdict, decode_verdict, encode_verdict};
use crate::store::{self, Batch, Error, Family, Kv, TopicId, corrupt};

/// The time and verdict with which a transaction ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Resolution {
    /// In log time.
    pub at: Timestamp,
    pub topic: TopicId,
    pub verdict: Verdict,
}

pub(crate) fn put(batch: &mut Batch, transaction: u64, resolution: &Resolution) {
    batch.put(Family::State, &key(resolution.at, transaction), &value(resolution));
}

pub(crate) fn delete(batch: &mut Batch, at: Timestamp, transaction: u64) {
    batch.delete(Family::State, &key(at, transaction));
}

/// Visits every resolution, by time and transaction.
///
/// # Errors
/// The store cannot be read, holds a corrupt record, or `visit` failed.
pub(crate) fn load(
    kv: &dyn Kv,
    mut visit: impl FnMut(u64, Resolution) -> Result<(), &'static str>,
) -> Result<(), Error> {
    let range = ([store::prefix::RESOLUTION], [store::prefix::RESOLUTION + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, value| {
        let invalid = |problem| corrupt("resolution", problem, key);
        let (at, transaction) = parse_key(key).ok_or_else(|| invalid("key has a wrong length"))?;
        let (topic, verdict) =
            parse_value(value).ok_or_else(|| invalid("value is not readable"))?;
        visit(transaction, Resolution { at, topic, verdict }).map_err(invalid)?;
        Ok(ControlFlow::Continue(()))
    })
}

fn key(at: Timestamp, transaction: u64) -> [u8; 17] {
    let mut key = [store::prefix::RESOLUTION; 17];
    key[1..9].copy_from_slice(&at.0.to_be_bytes());
    key[9..].copy_from_slice(&transaction.to_be_bytes());
    key
}

fn parse_key(key: &[u8]) -> Option<(Timestamp, u64)> {
    let key: &[u8; 17] = key.try_into().ok()?;
    let mut rest = &key[1..];
    Some((Timestamp(rest.get_u64()), rest.get_u64()))
}

fn value(resolution: &Resolution) -> [u8; 5] {
    let mut value = [0; 5];
    value[..4].copy_from_slice(&resolution.topic.0.to_be_bytes());
    value[4] = encode_verdict(resolution.verdict);
    value
}

fn parse_value(value: &[u8]) -> Option<(TopicId, Verdict)> {
    let value: &[u8; 5] = value.try_into().ok()?;
    let mut rest = &value[..];
    Some((TopicId(rest.get_u32()), decode_verdict(rest.get_u8())?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_resolution_survives_the_store(at: u64, transaction: u64, topic: u32, commit: bool) {
            let verdict = if commit { Verdict::Commit } else { Verdict::Rollback };
            let at = Timestamp(at);
            let topic = TopicId(topic);
            prop_assert_eq!(parse_key(&key(at, transaction)), Some((at, transaction)));
            let value = value(&Resolution { at, topic, verdict });
            prop_assert_eq!(parse_value(&value), Some((topic, verdict)));
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            let _either_way = (parse_key(&bytes), parse_value(&bytes));
        }
    }

    #[test]
    fn golden() {
        let expected = [0x21, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2];
        assert_eq!(key(Timestamp(1), 2), expected);
        let resolution =
            Resolution { at: Timestamp(1), topic: TopicId(3), verdict: Verdict::Rollback };
        assert_eq!(value(&resolution), [0, 0, 0, 3, 2]);
    }
}
