//! The command that marks a log position at which replicas are compared.

use bytes::BytesMut;

use super::codec::{DecodeError, Encoding, Input};

/// Makes each replica record its state digest as of the entry that contains this command. Does not
/// change the state. Returns `Outcome::Marked`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark;

impl Encoding for Mark {
    fn encode(&self, _: &mut BytesMut) {}

    fn decode(_: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self)
    }
}
