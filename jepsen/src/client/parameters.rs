//! Request parameters that the gRPC and remoting clients share.

use bytes::Bytes;

use super::body;
use crate::history::Message;

/// Bytes of a body: small, so that the figures are about operations. One in so many is large, so that
/// files of the log fill up.
pub(super) const BODY: usize = 96;
const LARGE_BODY: usize = 4096;
const LARGE_IN: u64 = 8;
/// Messages of one receive at most. They are acknowledged one after the other, on a busy machine too
/// before their second is over.
pub(super) const RECEIVED: i32 = 8;
/// The group on whose behalf readers without one read.
pub(super) const READERS: &str = "readers";

pub(super) fn body_of(id: Message) -> Bytes {
    body::of(id, if id.count().is_multiple_of(LARGE_IN) { LARGE_BODY } else { BODY })
}
