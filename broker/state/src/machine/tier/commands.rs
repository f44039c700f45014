//! The commands of tiered storage. Each returns `Outcome::Done`, or is rejected as stale.

use super::keys::Dropped;
use super::object::{Object, ObjectId, SkippedBlocks};
use crate::machine::base::layout;

/// Records the URL, and the directory of new objects unless there is one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenTier {
    pub directory: u64,
    pub url: String,
}

layout!(struct OpenTier { directory, url });

layout!(struct ObjectId { topic, number });

layout!(struct Object { id, record with protobuf });

/// Removes the records of dropped objects, once the leader has deleted them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgetObjects {
    pub dropped: Dropped,
    /// The number of the first object that keeps its record.
    pub below: u64,
}

layout!(struct ForgetObjects { dropped, below });

layout!(struct Dropped { time, end });

impl ForgetObjects {
    pub const MAX_OBJECTS: u64 = 256;
}

/// Gives up some messages of an offloaded object, besides those of earlier skips.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkipBlocks {
    pub id: ObjectId,
    pub blocks: SkippedBlocks,
}

layout!(struct SkipBlocks { id, blocks with protobuf });

/// Allows deletions in the inherited directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdoptObjects;

layout! { struct AdoptObjects {} }

/// A Protobuf message after its length, for `with` in a `layout!`.
mod protobuf {
    use bytes::BytesMut;
    use prost::Message;

    use crate::machine::base::{DecodeError, Input};

    pub(super) fn encode(message: &impl Message, out: &mut BytesMut) {
        message.encode_length_delimited(out).expect("the buffer grows");
    }

    pub(super) fn decode<M: Message + Default>(input: &mut Input) -> Result<M, DecodeError> {
        M::decode_length_delimited(&mut input.0).map_err(|_| DecodeError::Short)
    }
}
