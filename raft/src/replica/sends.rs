//! Proposals that store producers' sends, for which an entry may linger.

use std::time::Instant;

use bytes::Bytes;

use super::group::Group;
use crate::ProposeError;

/// Like [`Group::propose`], for a command that stores this many sends.
///
/// # Errors
/// As for [`Group::propose`].
pub async fn propose_sends<O: Send + 'static>(
    group: &Group<O>,
    parts: Vec<Bytes>,
    sends: usize,
    deadline: Instant,
) -> Result<O, ProposeError> {
    group.propose_counted(parts, sends, deadline).await
}

/// Whether the last committed entry had enough sends for a linger, in it or behind it.
pub fn has_many_sends<O: Send + 'static>(group: &Group<O>) -> bool {
    group.proposals().has_many_sends()
}
