//! The records of options.
//!
//! ```text
//! key    4d | topic id 4              value  TopicOptions
//! key    4e | consumer group id 4     value  GroupOptions
//! key    4f | topic id 4              value  OtherHosts
//! key    53 | topic id 4              value  PlacementHistory
//! ```

use std::ops::ControlFlow;

use crate::store::{self, Batch, Error, Family, Kv, corrupt};

/// Empty options have no record.
pub(crate) fn put(batch: &mut Batch, prefix: u8, id: u32, options: &[u8]) {
    let mut key = [prefix; 5];
    key[1..].copy_from_slice(&id.to_be_bytes());
    match options {
        [] => batch.delete(Family::State, &key),
        _ => batch.put(Family::State, &key, options),
    }
}

pub(crate) fn load(
    kv: &dyn Kv,
    prefix: u8,
    mut visit: impl FnMut(u32, &[u8]),
) -> Result<(), Error> {
    kv.scan(Family::State, &[prefix], &[prefix + 1], &mut |key, value| {
        let kind = store::prefix::kind(Family::State, key);
        let id = key[1..].try_into().map_err(|_| corrupt(kind, "key has a wrong length", key))?;
        visit(u32::from_be_bytes(id), value);
        Ok(ControlFlow::Continue(()))
    })
}
