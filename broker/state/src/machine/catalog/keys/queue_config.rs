//! The record of a topic's read count, write count and permission on this broker group.
//!
//! ```text
//! key    34 | topic id 4
//! value  read 4 | write 4 | permission 1 | last write 4 | opened 8 | closed queues 4 | closed 8
//! ```
//! Written by PutQueues. Without this record, the values come from the topic's settings.

use std::ops::ControlFlow;

use bytes::{Buf, BufMut};
use proto::{Timestamp, v2::Permission};

use crate::machine::catalog::commands::topics::QueueCounts;
use crate::store::{self, Batch, Error, Family, Kv, TopicId, corrupt};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueConfig {
    pub counts: QueueCounts,
    /// The last write count that was not 0.
    pub last_write: u32,
    /// When a queue last became readable or writable.
    pub opened: Timestamp,
    /// The write count in routes from before `closed`.
    pub(crate) stale_write: u32,
    /// When a queue last stopped being writable.
    pub closed: Timestamp,
}

pub(crate) fn put(batch: &mut Batch, topic: TopicId, config: &QueueConfig) {
    batch.put(Family::State, &key(topic), &value(config));
}

pub(crate) fn load(
    kv: &dyn Kv,
    mut visit: impl FnMut(TopicId, QueueConfig) -> Result<(), &'static str>,
) -> Result<(), Error> {
    let range = ([store::prefix::QUEUE_CONFIG], [store::prefix::QUEUE_CONFIG + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, bytes| {
        let invalid = |problem| corrupt("queue config", problem, key);
        let id = key[1..].try_into().map_err(|_| invalid("key has a wrong length"))?;
        let config = parse_value(bytes).ok_or_else(|| invalid("value cannot be decoded"))?;
        visit(TopicId(u32::from_be_bytes(id)), config).map_err(invalid)?;
        Ok(ControlFlow::Continue(()))
    })
}

fn key(topic: TopicId) -> [u8; 5] {
    let mut key = [store::prefix::QUEUE_CONFIG; 5];
    key[1..].copy_from_slice(&topic.0.to_be_bytes());
    key
}

pub(crate) fn value(config: &QueueConfig) -> [u8; 33] {
    let mut value = [0; 33];
    let mut out = &mut value[..];
    out.put_u32(config.counts.read);
    out.put_u32(config.counts.write);
    out.put_u8(config.counts.permission as u8);
    out.put_u32(config.last_write);
    out.put_u64(config.opened.0);
    out.put_u32(config.stale_write);
    out.put_u64(config.closed.0);
    value
}

fn parse_value(value: &[u8]) -> Option<QueueConfig> {
    let mut rest = &<&[u8; 33]>::try_from(value).ok()?[..];
    let read = rest.get_u32();
    let write = rest.get_u32();
    let permission = Permission::try_from(i32::from(rest.get_u8())).ok()?;
    Some(QueueConfig {
        counts: QueueCounts { read, write, permission },
        last_write: rest.get_u32(),
        opened: Timestamp(rest.get_u64()),
        stale_write: rest.get_u32(),
        closed: Timestamp(rest.get_u64()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden() {
        let config = QueueConfig {
            counts: QueueCounts { read: 8, write: 0, permission: Permission::ReadWrite },
            last_write: 3,
            opened: Timestamp(5),
            stale_write: 6,
            closed: Timestamp(7),
        };
        let bytes =
            b"\0\0\0\x08\0\0\0\0\x04\0\0\0\x03\0\0\0\0\0\0\0\x05\0\0\0\x06\0\0\0\0\0\0\0\x07";
        assert_eq!(key(TopicId(258)), [0x34, 0, 0, 1, 2]);
        assert_eq!(&value(&config), bytes);
        assert_eq!(parse_value(bytes), Some(config));
        assert_eq!(parse_value(&bytes[1..]), None);
    }
}
