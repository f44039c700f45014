//! The commands of tiered storage. Each returns `Outcome::Done`, or is rejected as stale.

use bytes::{BufMut, BytesMut};
use prost::Message;
use proto::Timestamp;

use super::keys::Dropped;
use super::object::{Object, ObjectId, ObjectRecord, SkippedBlocks};
use crate::machine::base::codec::text;
use crate::machine::base::{DecodeError, Encoding, Input};
use crate::store::TopicId;

/// Records the URL, and the directory of new objects unless there is one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenTier {
    pub directory: u64,
    pub url: String,
}

impl Encoding for OpenTier {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.directory);
        text(out, &self.url);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { directory: input.u64()?, url: input.text("url")? })
    }
}

impl Encoding for ObjectId {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u32(self.topic.0);
        out.put_u64(self.number);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: TopicId(input.u32()?), number: input.u64()? })
    }
}

impl Encoding for Object {
    fn encode(&self, out: &mut BytesMut) {
        self.id.encode(out);
        out.put_slice(&self.record.encode_length_delimited_to_vec());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let id = ObjectId::decode(input)?;
        let record = ObjectRecord::decode_length_delimited(&mut input.0);
        Ok(Self { id, record: record.map_err(|_| DecodeError::Short)? })
    }
}

/// Removes the records of dropped objects, once the leader has deleted them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgetObjects {
    pub dropped: Dropped,
    /// The number of the first object that keeps its record.
    pub below: u64,
}

impl ForgetObjects {
    pub const MAX_OBJECTS: u64 = 256;
}

impl Encoding for ForgetObjects {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.dropped.time.0);
        self.dropped.end.encode(out);
        out.put_u64(self.below);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let dropped = Dropped { time: Timestamp(input.u64()?), end: ObjectId::decode(input)? };
        Ok(Self { dropped, below: input.u64()? })
    }
}

/// Gives up some messages of an offloaded object, besides those of earlier skips.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkipBlocks {
    pub id: ObjectId,
    pub blocks: SkippedBlocks,
}

impl Encoding for SkipBlocks {
    fn encode(&self, out: &mut BytesMut) {
        self.id.encode(out);
        out.put_slice(&self.blocks.encode_length_delimited_to_vec());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let id = ObjectId::decode(input)?;
        let blocks = SkippedBlocks::decode_length_delimited(&mut input.0);
        Ok(Self { id, blocks: blocks.map_err(|_| DecodeError::Short)? })
    }
}

/// Allows deletions in the inherited directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdoptObjects;

impl Encoding for AdoptObjects {
    fn encode(&self, _: &mut BytesMut) {}

    fn decode(_: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self)
    }
}
