//! Dead letters that were resent individually and that no redrive has passed. Feature level 6.
//!
//! ```text
//! key    14 | topic id 4 | queue 4 | offset 8       of the dead-letter queue
//! value  empty
//! ```

use std::{collections::BTreeSet, ops::ControlFlow};

use bytes::Buf;
use proto::{QueueId, QueueOffset};

use crate::machine::queues::EntryKey;
use crate::machine::queues::keys::consume_queue::entry_key;
use crate::store::prefix::RESENT;
use crate::store::{Batch, Error, Family, Kv, TopicId, corrupt};

pub(crate) type Resent = BTreeSet<EntryKey>;

pub(crate) fn put(batch: &mut Batch, letter: EntryKey) {
    batch.put(Family::State, &entry_key(RESENT, letter), &[]);
}

pub(crate) fn delete(batch: &mut Batch, letter: EntryKey) {
    batch.delete(Family::State, &entry_key(RESENT, letter));
}

pub(crate) fn load(kv: &dyn Kv) -> Result<Resent, Error> {
    let mut all = Resent::new();
    kv.scan(Family::State, &[RESENT], &[RESENT + 1], &mut |key, _| {
        let fields = <&[u8; 16]>::try_from(&key[1..]);
        let mut rest = &fields.map_err(|_| corrupt("resent", "key has a wrong length", key))?[..];
        all.insert((TopicId(rest.get_u32()), QueueId(rest.get_u32()), QueueOffset(rest.get_u64())));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden() {
        let letter = (TopicId(1), QueueId(2), QueueOffset(3));
        assert_eq!(
            entry_key(RESENT, letter),
            [0x14, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3]
        );
    }
}
