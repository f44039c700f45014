//! Topic metadata records, stored apart from the topic's settings.
//!
//! ```text
//! key    30 | topic id 4
//! value  born 8 | readable queues 4 | retention: ms 8 | bytes 8
//! ```
//! One per topic. `born` is the id of the command that created it: deliveries with a lower id
//! belong to an earlier topic of the same name. Readable queues start at id 0; those beyond the
//! topic's queue count no longer accept messages.

use std::ops::ControlFlow;

use bytes::Buf;

use crate::machine::catalog::commands::retention::Retention;
use crate::store::{self, Batch, Error, Family, Kv, TopicId, corrupt};

/// Topic metadata that is not part of its settings.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TopicMetadata {
    pub born: u64,
    pub readable: u32,
    pub retention: Retention,
}

pub(crate) fn put(batch: &mut Batch, topic: TopicId, metadata: &TopicMetadata) {
    batch.put(Family::State, &key(topic), &value(metadata));
}

/// Visits the metadata of every topic, by id.
///
/// # Errors
/// The store cannot be read, holds a corrupt record, or `visit` failed.
pub(crate) fn load(
    kv: &dyn Kv,
    mut visit: impl FnMut(TopicId, TopicMetadata) -> Result<(), &'static str>,
) -> Result<(), Error> {
    let range = ([store::prefix::TOPIC_METADATA], [store::prefix::TOPIC_METADATA + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, bytes| {
        let invalid = |problem| corrupt("topic standing", problem, key);
        let topic = parse_key(key).ok_or_else(|| invalid("key has a wrong length"))?;
        let metadata = parse_value(bytes).ok_or_else(|| invalid("value has a wrong length"))?;
        visit(topic, metadata).map_err(invalid)?;
        Ok(ControlFlow::Continue(()))
    })
}

fn key(topic: TopicId) -> [u8; 5] {
    let mut key = [store::prefix::TOPIC_METADATA; 5];
    key[1..].copy_from_slice(&topic.0.to_be_bytes());
    key
}

fn parse_key(key: &[u8]) -> Option<TopicId> {
    Some(TopicId(u32::from_be_bytes(key.get(1..)?.try_into().ok()?)))
}

fn value(metadata: &TopicMetadata) -> [u8; 28] {
    let mut value = [0; 28];
    value[..8].copy_from_slice(&metadata.born.to_be_bytes());
    value[8..12].copy_from_slice(&metadata.readable.to_be_bytes());
    value[12..20].copy_from_slice(&metadata.retention.ms.to_be_bytes());
    value[20..].copy_from_slice(&metadata.retention.bytes.to_be_bytes());
    value
}

fn parse_value(value: &[u8]) -> Option<TopicMetadata> {
    let value: &[u8; 28] = value.try_into().ok()?;
    let mut rest = &value[..];
    Some(TopicMetadata {
        born: rest.get_u64(),
        readable: rest.get_u32(),
        retention: Retention { ms: rest.get_u64(), bytes: rest.get_u64() },
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn metadata_survives_the_store(id: u32, born: u64, readable: u32, ms: u64, bytes: u64) {
            let metadata = TopicMetadata { born, readable, retention: Retention { ms, bytes } };
            prop_assert_eq!(parse_value(&value(&metadata)), Some(metadata));
            prop_assert_eq!(parse_key(&key(TopicId(id))), Some(TopicId(id)));
        }
    }

    #[test]
    fn golden() {
        assert_eq!(key(TopicId(258)), [0x30, 0, 0, 1, 2]);
        let retention = Retention { ms: 3, bytes: 4 };
        let metadata = TopicMetadata { born: 1, readable: 2, retention };
        let expected = b"\0\0\0\0\0\0\0\x01\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04";
        assert_eq!(&value(&metadata), expected);
    }
}
