//! Retention records: live references into each log segment, by topic.
//!
//! ```text
//! key    3b                                   value  segment base 8
//! key    3c | topic id 4 | segment base 8     value  references 8 | bytes 8
//! key    3d | segment base 8                  value  stamp 8
//! key    3e                                   value  segment size 8 | end 8 | carried bytes 8
//! ```
//! References are retained consume queue entries, timers and half messages; `bytes` is the size of
//! their messages. A row without references is deleted. `3d` holds the log time at which a segment
//! started. `end` is the base of the segment in which the last command ended. `carried bytes` is
//! the total of relocated bytes. Segments without references below the base in `3b` may be removed.

use std::ops::ControlFlow;

use bytes::Buf;
use commitlog::position::LogOffset;
use proto::Timestamp;

use crate::store::{self, Batch, Error, Family, Kv, TopicId, corrupt};

/// The live references into a segment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LiveRefs {
    pub references: u64,
    /// Total size of the referenced messages. A message with two references counts twice.
    pub bytes: u64,
}

/// Log-wide retention counters, stored alongside the rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RetentionCounters {
    /// The segment size that the rows were computed for.
    pub segment: u64,
    /// The base of the segment in which the last command ended.
    pub end: LogOffset,
    /// Total bytes of messages ever relocated.
    pub carried: u64,
}

/// Writes a row, or deletes it if it has no references.
pub(crate) fn put(batch: &mut Batch, topic: TopicId, base: LogOffset, live: LiveRefs) {
    match live.references {
        0 => batch.delete(Family::State, &key(topic, base)),
        _ => batch.put(Family::State, &key(topic, base), &pair(live.references, live.bytes)),
    }
}

pub(crate) fn put_start(batch: &mut Batch, base: LogOffset, stamp: Timestamp) {
    batch.put(Family::State, &start_key(base), &stamp.0.to_be_bytes());
}

pub(crate) fn delete_start(batch: &mut Batch, base: LogOffset) {
    batch.delete(Family::State, &start_key(base));
}

pub(crate) fn put_counters(batch: &mut Batch, mark: &RetentionCounters) {
    let mut value = [0; 24];
    value[..8].copy_from_slice(&mark.segment.to_be_bytes());
    value[8..16].copy_from_slice(&mark.end.0.to_be_bytes());
    value[16..].copy_from_slice(&mark.carried.to_be_bytes());
    batch.put(Family::State, &[store::prefix::RETENTION_COUNTERS], &value);
}

pub(crate) fn put_released_below(batch: &mut Batch, base: LogOffset) {
    batch.put(Family::State, &[store::prefix::RELEASED_BELOW], &base.0.to_be_bytes());
}

/// Loads the base below which segments are released; 0 if none ever was.
pub(crate) fn load_released_below(kv: &dyn Kv) -> Result<LogOffset, Error> {
    let key = [store::prefix::RELEASED_BELOW];
    let Some(value) = kv.get(Family::State, &key)? else { return Ok(LogOffset(0)) };
    let invalid = |_| corrupt("released below", "value has a wrong length", &key);
    Ok(LogOffset(u64::from_be_bytes(value.try_into().map_err(invalid)?)))
}

/// Loads the counters; `None` if references were never counted in this store.
///
/// # Errors
/// The store cannot be read or holds a corrupt record.
pub(crate) fn load_counters(kv: &dyn Kv) -> Result<Option<RetentionCounters>, Error> {
    let key = [store::prefix::RETENTION_COUNTERS];
    let Some(value) = kv.get(Family::State, &key)? else { return Ok(None) };
    let value: [u8; 24] =
        value.try_into().map_err(|_| corrupt("retained mark", "value has a wrong length", &key))?;
    let mut rest = &value[..];
    Ok(Some(RetentionCounters {
        segment: rest.get_u64(),
        end: LogOffset(rest.get_u64()),
        carried: rest.get_u64(),
    }))
}

/// Visits every row, by topic and segment.
///
/// # Errors
/// The store cannot be read or holds a corrupt record.
pub(crate) fn load(
    kv: &dyn Kv,
    mut visit: impl FnMut(TopicId, LogOffset, LiveRefs),
) -> Result<(), Error> {
    let range = ([store::prefix::RETAINED], [store::prefix::RETAINED + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, value| {
        let invalid = |problem| corrupt("retained", problem, key);
        let (topic, base) = parse_key(key).ok_or_else(|| invalid("key has a wrong length"))?;
        let (references, bytes) =
            parse_pair(value).ok_or_else(|| invalid("value has a wrong length"))?;
        visit(topic, base, LiveRefs { references, bytes });
        Ok(ControlFlow::Continue(()))
    })
}

/// Visits the start time of each segment, ascending.
///
/// # Errors
/// The store cannot be read or holds a corrupt record.
pub(crate) fn load_starts(
    kv: &dyn Kv,
    mut visit: impl FnMut(LogOffset, Timestamp),
) -> Result<(), Error> {
    let range = ([store::prefix::SEGMENT_START], [store::prefix::SEGMENT_START + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, value| {
        let invalid = |problem| corrupt("segment start", problem, key);
        let base = key.get(1..).and_then(|k| k.try_into().ok());
        let base = base.ok_or_else(|| invalid("key has a wrong length"))?;
        let stamp = value.try_into().map_err(|_| invalid("value has a wrong length"))?;
        visit(LogOffset(u64::from_be_bytes(base)), Timestamp(u64::from_be_bytes(stamp)));
        Ok(ControlFlow::Continue(()))
    })
}

fn key(topic: TopicId, base: LogOffset) -> [u8; 13] {
    let mut key = [store::prefix::RETAINED; 13];
    key[1..5].copy_from_slice(&topic.0.to_be_bytes());
    key[5..].copy_from_slice(&base.0.to_be_bytes());
    key
}

fn parse_key(key: &[u8]) -> Option<(TopicId, LogOffset)> {
    let key: &[u8; 13] = key.try_into().ok()?;
    let mut rest = &key[1..];
    Some((TopicId(rest.get_u32()), LogOffset(rest.get_u64())))
}

fn start_key(base: LogOffset) -> [u8; 9] {
    let mut key = [store::prefix::SEGMENT_START; 9];
    key[1..].copy_from_slice(&base.0.to_be_bytes());
    key
}

fn pair(first: u64, second: u64) -> [u8; 16] {
    let mut value = [0; 16];
    value[..8].copy_from_slice(&first.to_be_bytes());
    value[8..].copy_from_slice(&second.to_be_bytes());
    value
}

fn parse_pair(value: &[u8]) -> Option<(u64, u64)> {
    let value: &[u8; 16] = value.try_into().ok()?;
    let mut rest = &value[..];
    Some((rest.get_u64(), rest.get_u64()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::store::memory::Memory;

    proptest! {
        #[test]
        fn rows_survive_the_store(topic: u32, base: u64, references in 1..u64::MAX, bytes: u64) {
            let kv = Memory::new();
            let mut batch = Batch::default();
            let row = (TopicId(topic), LogOffset(base), LiveRefs { references, bytes });
            put(&mut batch, row.0, row.1, row.2);
            put_start(&mut batch, LogOffset(base), Timestamp(bytes));
            let mark = RetentionCounters { segment: references, end: LogOffset(base), carried: bytes };
            put_counters(&mut batch, &mark);
            kv.write(&batch).unwrap();
            let mut rows = vec![];
            let mut starts = vec![];
            load(&kv, |topic, base, live| rows.push((topic, base, live))).unwrap();
            load_starts(&kv, |base, stamp| starts.push((base, stamp))).unwrap();
            prop_assert_eq!(rows, [row]);
            prop_assert_eq!(starts, [(LogOffset(base), Timestamp(bytes))]);
            prop_assert_eq!(load_counters(&kv).unwrap(), Some(mark));
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(key: Vec<u8>, value: Vec<u8>) {
            let _either_way = (parse_key(&key), parse_pair(&value));
        }
    }

    #[test]
    fn golden() {
        let expected = [0x3c, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 1, 2];
        assert_eq!(key(TopicId(1), LogOffset(258)), expected);
        assert_eq!(start_key(LogOffset(258)), [0x3d, 0, 0, 0, 0, 0, 0, 1, 2]);
        assert_eq!(pair(1, 2), [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2]);

        let kv = Memory::new();
        let mut batch = Batch::default();
        put_released_below(&mut batch, LogOffset(258));
        kv.write(&batch).unwrap();
        assert_eq!(kv.get(Family::State, &[0x3b]).unwrap().unwrap(), [0, 0, 0, 0, 0, 0, 1, 2]);
    }
}
