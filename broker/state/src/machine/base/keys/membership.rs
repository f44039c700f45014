//! The Raft membership record, in the encoding of the `raft` crate.
//!
//! ```text
//! key    01
//! value  opaque
//! ```

use bytes::Bytes;

use crate::store::{self, Batch, Error, Family, Kv};

const KEY: [u8; 1] = [store::prefix::MEMBERSHIP];

/// The last membership applied.
///
/// # Errors
/// The store cannot be read.
pub(crate) fn load(kv: &dyn Kv) -> Result<Option<Bytes>, Error> {
    Ok(kv.get(Family::State, &KEY)?.map(Bytes::from))
}

pub(crate) fn put(batch: &mut Batch, membership: &[u8]) {
    batch.put(Family::State, &KEY, membership);
}
