//! Hand-over records: the placements of a topic whose messages a consumer group has finished in all
//! broker groups.
//!
//! ```text
//! key    52 | consumer group id 4 | topic id 4
//! value  placement version 8 | reset id 8
//! ```
//! Written by FinishHandover.

use std::ops::ControlFlow;

use bytes::Buf;

use crate::store::{Batch, ConsumerGroupId, Error, Family, Kv, TopicId, corrupt, prefix};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Finished {
    /// The messages of all placements below this version are finished.
    pub(crate) version: u64,
    /// The consumer group's latest reset at that time. A later one voids the record.
    pub(crate) reset: u64,
}

pub(crate) fn put(batch: &mut Batch, group: ConsumerGroupId, topic: TopicId, finished: Finished) {
    let key = [&[prefix::HANDOVER][..], &group.0.to_be_bytes(), &topic.0.to_be_bytes()];
    let value = [finished.version, finished.reset].map(u64::to_be_bytes);
    batch.put(Family::State, &key.concat(), value.as_flattened());
}

pub(crate) fn load(
    kv: &dyn Kv,
    mut visit: impl FnMut(ConsumerGroupId, TopicId, Finished),
) -> Result<(), Error> {
    kv.scan(Family::State, &[prefix::HANDOVER], &[prefix::HANDOVER + 1], &mut |key, mut value| {
        if (key.len(), value.len()) != (9, 16) {
            return Err(corrupt("hand-over", "key or value has a wrong length", key));
        }
        let mut ids = &key[1..];
        let finished = Finished { version: value.get_u64(), reset: value.get_u64() };
        visit(ConsumerGroupId(ids.get_u32()), TopicId(ids.get_u32()), finished);
        Ok(ControlFlow::Continue(()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    #[test]
    fn golden() {
        let kv = Memory::new();
        let mut batch = Batch::default();
        put(&mut batch, ConsumerGroupId(1), TopicId(2), Finished { version: 3, reset: 4 });
        kv.write(&batch).unwrap();
        let value = kv.get(Family::State, b"\x52\0\0\0\x01\0\0\0\x02").unwrap().unwrap();
        assert_eq!(hex::encode(value), format!("{:016x}{:016x}", 3, 4));
    }
}
