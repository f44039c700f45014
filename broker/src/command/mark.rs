//! A place in the log at which replicas are compared.

use bytes::BytesMut;

use super::codec::{DecodeError, Encoding, Input};

/// Has each replica remember the digest of its state as of the entry that holds this. Changes
/// nothing. Answered by [`Outcome::Marked`](super::Outcome::Marked).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark;

impl Encoding for Mark {
    fn encode(&self, _: &mut BytesMut) {}

    fn decode(_: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self)
    }
}
