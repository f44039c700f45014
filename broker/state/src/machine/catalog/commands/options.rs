//! The commands that set options, and their encoding.
//!
//! Options are Protobuf messages. The leader encodes them and replicas store those bytes, so the
//! state does not depend on the fields that a release knows.

use bytes::Bytes;
use proto::ConsumerGroup;

use super::topics::PutQueues;
use crate::machine::base::layout;

/// Maximum size of the encoded options of one topic or consumer group.
pub const OPTIONS_BYTES: usize = 16 << 10;

/// `PutQueues` that also replaces the topic's options. Returns `TopicPut`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutTopicOptions {
    pub queues: PutQueues,
    /// A `TopicOptions`.
    pub options: Bytes,
}

layout!(struct PutTopicOptions { queues, options });

/// Replaces a consumer group's options, or deletes its settings. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutGroupOptions {
    pub group: ConsumerGroup,
    /// A `GroupOptions`.
    pub options: Bytes,
}

layout!(struct PutGroupOptions { group, options });
