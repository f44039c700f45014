//! Records of users and their policies. Feature level 3.
//!
//! ```text
//! key    46 | name
//! value  raftmq.users.v1.Record
//! ```
//! A deleted user keeps a tombstone record without an account, so that no broker group restores it.

use std::ops::ControlFlow;

use prost::Message;
use proto::users::Record;

use crate::store::{self, Batch, Error, Family, Kv, corrupt};

pub(crate) fn put(batch: &mut Batch, record: &Record) {
    let key = [&[store::prefix::USER], record.name.as_bytes()].concat();
    batch.put(Family::State, &key, &record.encode_to_vec());
}

pub(crate) fn load(kv: &dyn Kv) -> Result<Vec<Record>, Error> {
    let mut records = Vec::new();
    kv.scan(
        Family::State,
        &[store::prefix::USER],
        &[store::prefix::USER + 1],
        &mut |key, value| {
            records.push(
                Record::decode(value).map_err(|_| corrupt("user", "value is not readable", key))?,
            );
            Ok(ControlFlow::Continue(()))
        },
    )?;
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    #[test]
    fn golden() {
        let store = Memory::default();
        let mut batch = Batch::default();
        let record = Record { name: "ak".into(), version: 7, account: None };
        put(&mut batch, &record);
        store.write(&batch).unwrap();
        assert_eq!(store.get(Family::State, b"\x46ak").unwrap().unwrap(), b"\x0a\x02ak\x10\x07");
        assert_eq!(load(&store).unwrap(), [record]);
    }
}
