//! The commands of topics and their queues, and their encoding.

use bytes::{BufMut, BytesMut};
use proto::v2::{self, Permission};
use proto::{BrokerName, ConsumerGroup, Timestamp, Topic};

use crate::machine::base::codec::enum_byte;
use crate::machine::base::fields::short_list;
use crate::machine::base::{DecodeError, Encoding, Input, layout};

/// Creates a topic, or replaces its settings. Returns `Outcome::TopicPut`.
///
/// An existing topic accepts only a higher version, or identical settings. If the queue count is
/// lowered, the surplus queues stop accepting messages and are erased once drained. Leaders
/// therefore lower a count with [`PutQueues`] instead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutTopic {
    pub topic: Topic,
    pub config: TopicConfig,
    /// Leave an existing topic unchanged, whatever its settings.
    pub create_only: bool,
}

layout!(struct PutTopic { topic, create_only, config });

/// Settings of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicConfig {
    /// Number of queues in this broker group that accept messages: ids `0..queues`. 0 if the topic
    /// is only being drained.
    pub queues: u32,
    pub permission: Permission,
    /// Message types that may be sent, ascending. The API layer enforces them; the state only
    /// stores them.
    pub accepts: Vec<v2::MessageType>,
    /// Every broker group that hosts the topic, including this one, with its queue count. Sorted by
    /// name.
    pub placement: Vec<(BrokerName, u32)>,
    /// Chosen by the admin client, and equal in all broker groups. The higher version wins.
    pub version: u64,
}

// Commands, the store and the digest share this layout.
layout! {
    struct TopicConfig {
        queues,
        permission,
        accepts with short_list,
        placement as "broker name",
        version,
    }
}

impl TopicConfig {
    /// Maximum number of broker groups in a placement that the encoding can hold.
    pub const MAX_PLACEMENT: usize = u16::MAX as usize;
}

impl Encoding for Permission {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(enum_byte((*self).into()));
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let value = input.u8()?;
        Self::try_from(i32::from(value))
            .map_err(|_| DecodeError::UnknownValue { field: "permission", value })
    }
}

impl Encoding for v2::MessageType {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(enum_byte((*self).into()));
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let value = input.u8()?;
        Self::try_from(i32::from(value))
            .map_err(|_| DecodeError::UnknownValue { field: "message type", value })
    }
}

/// Deletes a topic, its queues and all consumer group state for it. Returns
/// `Outcome::Done`.
///
/// A topic created later under the same name is a new topic: it starts at offset 0, and receipt
/// handles of the old one are invalid for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTopic {
    pub topic: Topic,
}

layout!(struct DeleteTopic { topic });

/// A topic's queue counts and permission on this broker group, as set by an administrator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueCounts {
    pub read: u32,
    pub write: u32,
    pub permission: Permission,
}

layout!(struct QueueCounts { read, write, permission });

impl QueueCounts {
    /// The counts that a route implies by itself.
    pub fn plain(write: u32, permission: Permission) -> Self {
        Self { read: write.max(1), write, permission }
    }
}

/// Creates or changes a topic like `PutTopic`, but never removes a queue. Returns `TopicPut`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutQueues {
    pub topic: Topic,
    /// The route, which follows from the counts of all broker groups.
    pub config: TopicConfig,
    pub counts: QueueCounts,
}

layout!(struct PutQueues { topic, config, counts });

/// A consumer group's subscription to a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscribe {
    pub group: ConsumerGroup,
    pub topic: Topic,
    /// When the group started at the topic's end; 0 if it started at the beginning.
    pub since: Timestamp,
}

layout!(struct Subscribe { group, topic, since });

/// Creates the missing subscriptions, ignoring unknown topics. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddSubscriptions(pub Vec<Subscribe>);

layout!(struct AddSubscriptions { 0 });

/// Deletes a closed or internal topic, if it has no pending data. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveDrainedTopic {
    pub topic: Topic,
}

layout!(struct RemoveDrainedTopic { topic });
