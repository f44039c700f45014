//! The records of deletions that some broker group has missed. Feature level 10.
//!
//! ```text
//! key    56 | kind 1: topic 0, consumer group 1 | length 2 | name
//! value  version 8 | log time 8
//! ```

use std::{collections::BTreeMap, ops::ControlFlow};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use proto::Timestamp;

use crate::machine::base::Encoding;
use crate::machine::catalog::commands::deletions::{DeletionSubject, MissedDeletion};
use crate::store::prefix::MISSED_DELETION;
use crate::store::{Batch, Error, Family, Kv, corrupt};

pub(crate) fn put(batch: &mut Batch, subject: &DeletionSubject, deletion: MissedDeletion) {
    let value = [deletion.version.to_be_bytes(), deletion.time.0.to_be_bytes()];
    batch.put(Family::State, &key(subject), value.as_flattened());
}

pub(crate) fn delete(batch: &mut Batch, subject: &DeletionSubject) {
    batch.delete(Family::State, &key(subject));
}

pub(crate) fn load(kv: &dyn Kv) -> Result<BTreeMap<DeletionSubject, MissedDeletion>, Error> {
    let mut deletions = BTreeMap::new();
    kv.scan(Family::State, &[MISSED_DELETION], &[MISSED_DELETION + 1], &mut |key, mut value| {
        let invalid = |problem| corrupt("missed deletion", problem, key);
        let subject = DeletionSubject::from_bytes(Bytes::copy_from_slice(&key[1..]));
        let subject = subject.map_err(|_| invalid("key is not readable"))?;
        if value.len() != 16 {
            return Err(invalid("value has a wrong length"));
        }

        let version = value.get_u64();
        let time = Timestamp(value.get_u64());
        deletions.insert(subject, MissedDeletion { version, time });
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(deletions)
}

fn key(subject: &DeletionSubject) -> BytesMut {
    let mut key = BytesMut::new();
    key.put_u8(MISSED_DELETION);
    subject.encode(&mut key);
    key
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    #[test]
    fn golden() {
        let subject = DeletionSubject::Group("g".parse().unwrap());
        let deletion = MissedDeletion { version: 2, time: Timestamp(3) };
        let kv = Memory::new();
        let mut batch = Batch::default();
        put(&mut batch, &subject, deletion);
        kv.write(&batch).unwrap();

        let value = kv.get(Family::State, b"\x56\x01\0\x01g").unwrap().unwrap();
        assert_eq!(&value[..], b"\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03");
        assert_eq!(load(&kv).unwrap(), BTreeMap::from([(subject, deletion)]));
    }
}
