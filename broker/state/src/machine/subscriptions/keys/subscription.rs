//! Subscription records: the consumer groups that read a topic, whether or not they have an offset
//! here.
//!
//! ```text
//! key    35 | consumer group id 4 | topic id 4     value  since 8
//! key    57 | consumer group id 4 | topic id 4     value  empty
//! ```
//! `35` is written by AddSubscriptions. A subscription that began with a pop or a commit has no such
//! record. `57` is written by KeepUnread.

use std::ops::ControlFlow;

use bytes::Buf;
use proto::Timestamp;

use crate::store::{self, Batch, ConsumerGroupId, Error, Family, Kv, TopicId, corrupt};

pub(crate) fn put(batch: &mut Batch, group: ConsumerGroupId, topic: TopicId, since: Timestamp) {
    let key = [&[store::prefix::SUBSCRIPTION][..], &group.0.to_be_bytes(), &topic.0.to_be_bytes()];
    batch.put(Family::State, &key.concat(), &since.0.to_be_bytes());
}

pub(crate) fn put_kept(batch: &mut Batch, group: ConsumerGroupId, topic: TopicId) {
    let key = [&[store::prefix::KEPT_UNREAD][..], &group.0.to_be_bytes(), &topic.0.to_be_bytes()];
    batch.put(Family::State, &key.concat(), &[]);
}

pub(crate) fn load_kept(
    kv: &dyn Kv,
    mut visit: impl FnMut(ConsumerGroupId, TopicId),
) -> Result<(), Error> {
    let range = ([store::prefix::KEPT_UNREAD], [store::prefix::KEPT_UNREAD + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, value| {
        if (key.len(), value.len()) != (9, 0) {
            return Err(corrupt("kept unread", "key or value has a wrong length", key));
        }
        let mut ids = &key[1..];
        visit(ConsumerGroupId(ids.get_u32()), TopicId(ids.get_u32()));
        Ok(ControlFlow::Continue(()))
    })
}

pub(crate) fn load(
    kv: &dyn Kv,
    mut visit: impl FnMut(ConsumerGroupId, TopicId, Timestamp),
) -> Result<(), Error> {
    let range = ([store::prefix::SUBSCRIPTION], [store::prefix::SUBSCRIPTION + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, mut value| {
        if (key.len(), value.len()) != (9, 8) {
            return Err(corrupt("subscription", "key or value has a wrong length", key));
        }
        let mut ids = &key[1..];
        visit(ConsumerGroupId(ids.get_u32()), TopicId(ids.get_u32()), Timestamp(value.get_u64()));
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
        let mut loaded = Vec::new();
        put(&mut batch, ConsumerGroupId(1), TopicId(2), Timestamp(3));
        kv.write(&batch).unwrap();
        let value = kv.get(Family::State, b"\x35\0\0\0\x01\0\0\0\x02").unwrap().unwrap();
        assert_eq!(&value[..], b"\0\0\0\0\0\0\0\x03");
        load(&kv, |group, topic, since| loaded.push((group.0, topic.0, since.0))).unwrap();
        assert_eq!(loaded, [(1, 2, 3)]);

        put_kept(&mut batch, ConsumerGroupId(1), TopicId(2));
        kv.write(&batch).unwrap();
        assert_eq!(kv.get(Family::State, b"\x57\0\0\0\x01\0\0\0\x02").unwrap(), Some(vec![]));
    }
}
