//! The commands of topics and their queues, and their encoding.

use bytes::{BufMut, Bytes, BytesMut};
use proto::v2::{self, Permission};
use proto::{BrokerName, ConsumerGroup, Timestamp, Topic};

use crate::machine::base::codec::{count_u8, count_u16, enum_byte, text};
use crate::machine::base::{DecodeError, Encoding, Input};

/// Creates a topic, or replaces its settings. Returns `Outcome::TopicPut`.
///
/// An existing topic accepts only a higher version, or identical settings. If the queue count is
/// lowered, the surplus queues stop accepting messages and are erased once drained; see
/// [`CloseQueues`]. Leaders therefore no longer propose it with a lower count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutTopic {
    pub topic: Topic,
    pub config: TopicConfig,
    /// Leave an existing topic unchanged, whatever its settings.
    pub create_only: bool,
}

impl Encoding for PutTopic {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        out.put_u8(self.create_only.into());
        encode_topic_config(out, &self.config);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let topic = input.name("topic")?;
        let create_only = input.flag("create_only")?;
        Ok(Self { topic, create_only, config: input.topic_config()? })
    }
}

/// Settings of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicConfig {
    /// Number of queues in this broker group that accept messages: ids `0..queues`. 0 if the topic
    /// is only being drained; see [`RetireTopic`].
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

impl TopicConfig {
    /// Maximum number of broker groups in a placement that the encoding can hold.
    #[doc(hidden)]
    pub const MAX_PLACEMENT: usize = u16::MAX as usize;
}

/// Encodes a topic's settings. Commands and the key-value store share this encoding.
pub(crate) fn encode_topic_config(out: &mut BytesMut, c: &TopicConfig) {
    out.put_u32(c.queues);
    out.put_u8(enum_byte(c.permission.into()));
    out.put_u8(count_u8(c.accepts.len()));
    for accepted in &c.accepts {
        out.put_u8(enum_byte((*accepted).into()));
    }
    out.put_u16(count_u16(c.placement.len()));
    for (broker, queues) in &c.placement {
        text(out, broker.as_str());
        out.put_u32(*queues);
    }
    out.put_u64(c.version);
}

/// Decodes the output of [`encode_topic_config`].
pub(crate) fn decode_topic_config(bytes: Bytes) -> Result<TopicConfig, DecodeError> {
    let mut input = Input(bytes);
    let config = input.topic_config()?;
    input.end(config)
}

impl Input {
    fn permission(&mut self) -> Result<Permission, DecodeError> {
        let value = self.u8()?;
        Permission::try_from(i32::from(value))
            .map_err(|_| DecodeError::UnknownValue { field: "permission", value })
    }

    pub(super) fn counts(&mut self) -> Result<QueueCounts, DecodeError> {
        Ok(QueueCounts { read: self.u32()?, write: self.u32()?, permission: self.permission()? })
    }

    pub(super) fn topic_config(&mut self) -> Result<TopicConfig, DecodeError> {
        let queues = self.u32()?;
        let permission = self.permission()?;
        let accepts = (0..self.u8()?).map(|_| self.message_type()).collect::<Result<_, _>>()?;
        let placement = self.list(6, |i| Ok((i.name("broker name")?, i.u32()?)))?;
        Ok(TopicConfig { queues, permission, accepts, placement, version: self.u64()? })
    }

    fn message_type(&mut self) -> Result<v2::MessageType, DecodeError> {
        let value = self.u8()?;
        v2::MessageType::try_from(i32::from(value))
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

impl Encoding for DeleteTopic {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")? })
    }
}

/// Deletes a topic like [`DeleteTopic`], but only if it no longer accepts messages here and is
/// drained: every subscribed group has consumed every message, and there are no delayed or half
/// messages. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetireTopic {
    pub topic: Topic,
}

impl Encoding for RetireTopic {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")? })
    }
}

/// Removes drained queues beyond a topic's queue count, highest id first. Does nothing if there are
/// none. Returns `Outcome::Done`.
///
/// Leaders no longer propose it, but logs of earlier releases contain it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloseQueues {
    pub topic: Topic,
}

impl Encoding for CloseQueues {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")? })
    }
}

/// A topic's queue counts and permission on this broker group, as set by an administrator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueCounts {
    pub read: u32,
    pub write: u32,
    pub permission: Permission,
}

impl QueueCounts {
    /// The counts that a route implies by itself.
    pub fn plain(write: u32, permission: Permission) -> Self {
        Self { read: write.max(1), write, permission }
    }
}

pub(super) fn encode_counts(out: &mut BytesMut, counts: QueueCounts) {
    out.put_u32(counts.read);
    out.put_u32(counts.write);
    out.put_u8(enum_byte(counts.permission.into()));
}

/// Creates or changes a topic like `PutTopic`, but never removes a queue. Returns `TopicPut`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutQueues {
    pub topic: Topic,
    /// The route, which follows from the counts of all broker groups.
    pub config: TopicConfig,
    pub counts: QueueCounts,
}

impl Encoding for PutQueues {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        encode_topic_config(out, &self.config);
        encode_counts(out, self.counts);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let topic = input.name("topic")?;
        let config = input.topic_config()?;
        Ok(Self { topic, config, counts: input.counts()? })
    }
}

/// A consumer group's subscription to a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscribe {
    pub group: ConsumerGroup,
    pub topic: Topic,
    /// When the group started at the topic's end; 0 if it started at the beginning.
    pub since: Timestamp,
}

/// Creates the missing subscriptions, ignoring unknown topics. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddSubscriptions(pub Vec<Subscribe>);

impl Encoding for AddSubscriptions {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u16(count_u16(self.0.len()));
        for Subscribe { group, topic, since } in &self.0 {
            text(out, group.as_str());
            text(out, topic.as_str());
            out.put_u64(since.0);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let subscribe = |input: &mut Input| {
            let group = input.name("consumer group")?;
            let topic = input.name("topic")?;
            Ok(Subscribe { group, topic, since: Timestamp(input.u64()?) })
        };
        input.list(14, subscribe).map(Self)
    }
}

/// Deletes a closed or internal topic, if it has no pending data. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveDrainedTopic {
    pub topic: Topic,
}

impl Encoding for RemoveDrainedTopic {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")? })
    }
}
