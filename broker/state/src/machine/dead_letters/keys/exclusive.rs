//! Ranges of a queue that only one consumer group receives. Feature level 2.
//!
//! ```text
//! key    12 | topic id 4 | queue 4 | first offset 8
//! value  end offset 8 | consumer group id 4 | attempts 4, unless 0 (feature level 7)
//! ```

use std::{collections::BTreeMap, ops::ControlFlow};

use bytes::{Buf, TryGetError};
use proto::{QueueId, QueueOffset};

use crate::machine::queues::EntryKey;
use crate::machine::queues::keys::consume_queue::entry_key;
use crate::store::{self, Batch, ConsumerGroupId, Error, Family, Kv, TopicId, corrupt};

/// The consumer group of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Recipient {
    pub(crate) group: ConsumerGroupId,
    /// The delivery attempts that it made before the messages entered this queue.
    pub(crate) attempts: u32,
}

/// The end of each range and its recipient, by its first message.
pub(crate) type Ranges = BTreeMap<EntryKey, (QueueOffset, Recipient)>;

pub(crate) fn put(batch: &mut Batch, first: EntryKey, end: QueueOffset, to: Recipient) {
    let mut value = [&end.0.to_be_bytes()[..], &to.group.0.to_be_bytes()].concat();
    if to.attempts > 0 {
        value.extend(to.attempts.to_be_bytes());
    }
    batch.put(Family::State, &entry_key(store::prefix::EXCLUSIVE, first), &value);
}

pub(crate) fn delete(batch: &mut Batch, first: EntryKey) {
    batch.delete(Family::State, &entry_key(store::prefix::EXCLUSIVE, first));
}

pub(crate) fn load(kv: &dyn Kv) -> Result<Ranges, Error> {
    let mut ranges = Ranges::new();
    kv.scan(
        Family::State,
        &[store::prefix::EXCLUSIVE],
        &[store::prefix::EXCLUSIVE + 1],
        &mut |key, mut value| {
            let mut parse = |mut key: &[u8]| {
                let first = (
                    TopicId(key.try_get_u32()?),
                    QueueId(key.try_get_u32()?),
                    QueueOffset(key.try_get_u64()?),
                );
                let end = QueueOffset(value.try_get_u64()?);
                let group = ConsumerGroupId(value.try_get_u32()?);
                let attempts = if value.is_empty() { 0 } else { value.try_get_u32()? };
                ranges.insert(first, (end, Recipient { group, attempts }));
                Ok(ControlFlow::Continue(()))
            };
            parse(&key[1..])
                .map_err(|_: TryGetError| corrupt("exclusive range", "it is too short", key))
        },
    )?;
    Ok(ranges)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden() {
        for (attempts, suffix) in [(0, &[][..]), (6, &[0, 0, 0, 6])] {
            let kv = store::memory::Memory::new();
            let mut batch = Batch::default();
            put(
                &mut batch,
                (TopicId(1), QueueId(2), QueueOffset(3)),
                QueueOffset(4),
                Recipient { group: ConsumerGroupId(5), attempts },
            );
            kv.write(&batch).unwrap();
            let key = [0x12, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3];
            assert_eq!(
                kv.get(Family::State, &key).unwrap().unwrap(),
                [&[0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 5], suffix].concat()
            );
        }
    }
}
