//! The commands that set options, and their encoding.
//!
//! Options are Protobuf messages. The leader encodes them and replicas store those bytes, so the
//! state does not depend on the fields that a release knows.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use proto::ConsumerGroup;

use super::topics::PutQueues;
use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input};

/// Maximum size of the encoded options of one topic or consumer group.
pub const OPTIONS_BYTES: usize = 16 << 10;

/// `PutQueues` that also replaces the topic's options. Returns `TopicPut`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutTopicOptions {
    pub queues: PutQueues,
    /// A `TopicOptions`.
    pub options: Bytes,
}

impl Encoding for PutTopicOptions {
    fn encode(&self, out: &mut BytesMut) {
        self.queues.encode(out);
        encode_options(out, &self.options);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { queues: PutQueues::decode(input)?, options: decode_options(input)? })
    }
}

/// Replaces a consumer group's options, or deletes its settings. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutGroupOptions {
    pub group: ConsumerGroup,
    /// A `GroupOptions`.
    pub options: Bytes,
}

impl Encoding for PutGroupOptions {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        encode_options(out, &self.options);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { group: input.name("consumer group")?, options: decode_options(input)? })
    }
}

pub(super) fn encode_options(out: &mut BytesMut, options: &[u8]) {
    out.put_u16(count_u16(options.len()));
    out.put_slice(options);
}

pub(super) fn decode_options(input: &mut Input) -> Result<Bytes, DecodeError> {
    let len = input.0.try_get_u16()?;
    input.take(len.into())
}
