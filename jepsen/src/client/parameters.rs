//! Request parameters that the gRPC and remoting clients share.

use bytes::Bytes;

use super::body;
use crate::history::Message;

/// Body size in bytes: small, so that measurements reflect the cost per operation. One body in
/// `LARGE_EVERY` is large, so that log segments fill up.
pub(super) const BODY: usize = 96;
const LARGE_BODY: usize = 4096;
const LARGE_EVERY: u64 = 8;
/// Maximum messages per receive. They are acked sequentially, which must fit in their invisible
/// duration of one second even on a busy machine.
pub(super) const RECEIVE_BATCH: i32 = 8;
/// The consumer group for reads that name none.
pub(super) const READERS: &str = "readers";

pub(super) fn body_of(id: Message) -> Bytes {
    body::of(id, if id.count().is_multiple_of(LARGE_EVERY) { LARGE_BODY } else { BODY })
}
