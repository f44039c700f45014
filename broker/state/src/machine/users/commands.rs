//! The command that stores users and their policies.

use bytes::{BufMut, BytesMut};
use prost::Message;
use proto::users::Record;

use crate::machine::base::{DecodeError, Encoding, Input};

/// Stores a user, or a tombstone for a deleted one. Returns `Outcome::Done`.
///
/// A record that is not newer than the stored one changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutUser {
    pub record: Record,
    /// The version that the change was made to. The command is rejected if another record with a
    /// higher one is stored, so that a concurrent change is not overwritten.
    pub base_version: u64,
}

impl Encoding for PutUser {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.base_version);
        self.record.encode_length_delimited(out).expect("the buffer grows");
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let base_version = input.u64()?;
        let record =
            Record::decode_length_delimited(&mut input.0).map_err(|_| DecodeError::User)?;
        Ok(Self { record, base_version })
    }
}
