//! Restore point records: each queue's end offset in the backup that this broker group was last
//! restored from.
//!
//! ```text
//! key    36 | topic id 4 | queue 4
//! value  end 8 | log time 8
//! ```
//! Written by the entry that a restore appends. No command reads it, and it is not in the digest: a
//! replica of an earlier release applies that entry without it.

use std::{collections::BTreeMap, ops::ControlFlow};

use bytes::Buf;
use proto::{QueueId, QueueOffset, Timestamp};

use crate::store::{self, Batch, Error, Family, Kv, TopicId, corrupt};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestorePoint {
    /// Offsets from here on were assigned twice: before the restore, and after it.
    pub end: QueueOffset,
    /// Log time of the backup's last entry.
    pub time: Timestamp,
}

pub(crate) type RestorePoints = BTreeMap<(TopicId, QueueId), RestorePoint>;

pub(crate) fn put(batch: &mut Batch, topic: TopicId, queue: QueueId, point: RestorePoint) {
    let key = [&[store::prefix::RESTORE_POINT][..], &topic.0.to_be_bytes(), &queue.0.to_be_bytes()];
    let value = [point.end.0.to_be_bytes(), point.time.0.to_be_bytes()];
    batch.put(Family::State, &key.concat(), &value.concat());
}

pub(crate) fn load(kv: &dyn Kv) -> Result<RestorePoints, Error> {
    let mut points = RestorePoints::new();
    let range = ([store::prefix::RESTORE_POINT], [store::prefix::RESTORE_POINT + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, mut value| {
        if (key.len(), value.len()) != (9, 16) {
            return Err(corrupt("restore point", "key or value has a wrong length", key));
        }
        let mut ids = &key[1..];
        let end = QueueOffset(value.get_u64());
        let time = Timestamp(value.get_u64());
        points.insert((TopicId(ids.get_u32()), QueueId(ids.get_u32())), RestorePoint { end, time });
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(points)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    #[test]
    fn golden() {
        let kv = Memory::new();
        let mut batch = Batch::default();
        let topic = TopicId(1);
        let queue = QueueId(2);
        let point = RestorePoint { end: QueueOffset(3), time: Timestamp(4) };
        put(&mut batch, topic, queue, point);
        kv.write(&batch).unwrap();
        let value = kv.get(Family::State, b"\x36\0\0\0\x01\0\0\0\x02").unwrap().unwrap();
        assert_eq!(&value[..], b"\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04");
        assert_eq!(load(&kv).unwrap(), [((topic, queue), point)].into());
    }
}
