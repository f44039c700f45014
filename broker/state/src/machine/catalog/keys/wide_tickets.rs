//! The record of the first topic whose tickets hold its whole id. Feature level 9.
//!
//! ```text
//! key    3a
//! value  topic id 4
//! ```
//! Written when the broker group reaches that level. Older topics keep their tickets.

use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt, prefix};

const KEY: [u8; 1] = [prefix::WIDE_TICKETS];

pub(crate) fn put(batch: &mut Batch, first: TopicId) {
    batch.put(Family::State, &KEY, &first.0.to_be_bytes());
}

pub(crate) fn load(kv: &dyn Kv) -> Result<Option<TopicId>, Error> {
    let read = |value: Vec<u8>| match value.try_into() {
        Ok(bytes) => Ok(TopicId(u32::from_be_bytes(bytes))),
        Err(_) => Err(corrupt("wide tickets", "value has a wrong length", &KEY)),
    };
    kv.get(Family::State, &KEY)?.map(read).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    #[test]
    fn golden() {
        let kv = Memory::new();
        let mut batch = Batch::default();
        assert_eq!(load(&kv).unwrap(), None);
        put(&mut batch, TopicId(16_385));
        assert_eq!(batch.bytes, [0x3a, 0, 0, 0x40, 1]);
        kv.write(&batch).unwrap();
        assert_eq!(load(&kv).unwrap(), Some(TopicId(16_385)));
    }
}
