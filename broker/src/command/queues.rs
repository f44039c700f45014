//! Commands that change a topic's queues without touching its messages.

use bytes::{BufMut, BytesMut};
use proto::{ConsumerGroup, Timestamp, Topic, v2::Permission};

use super::{
    TopicConfig,
    codec::{DecodeError, Encoding, Input, count_u16, encode_topic_config, enum_byte, text},
};

/// A topic's queue counts and permission on this broker group, as set by an administrator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct QueueCounts {
    pub(crate) read: u32,
    pub(crate) write: u32,
    pub(crate) permission: Permission,
}

/// Creates or changes a topic like `PutTopic`, but never removes a queue. Returns `TopicPut`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PutQueues {
    pub(crate) topic: Topic,
    /// The route, which follows from the counts of all broker groups.
    pub(crate) config: TopicConfig,
    pub(crate) counts: QueueCounts,
}

/// A consumer group's subscription to a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Subscribe {
    pub(crate) group: ConsumerGroup,
    pub(crate) topic: Topic,
    /// When the group started at the topic's end; 0 if it started at the beginning.
    pub(crate) since: Timestamp,
}

/// Creates the missing subscriptions, ignoring unknown topics. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AddSubscriptions(pub(crate) Vec<Subscribe>);

/// Deletes a closed or internal topic, if it has no pending data. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RemoveDrainedTopic {
    pub(crate) topic: Topic,
}

impl Encoding for PutQueues {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        encode_topic_config(out, &self.config);
        out.put_u32(self.counts.read);
        out.put_u32(self.counts.write);
        out.put_u8(enum_byte(self.counts.permission.into()));
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let (topic, config) = (input.name("topic")?, input.topic_config()?);
        let (read, write, permission) = (input.u32()?, input.u32()?, input.permission()?);
        Ok(Self { topic, config, counts: QueueCounts { read, write, permission } })
    }
}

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
            let (group, topic) = (input.name("consumer group")?, input.name("topic")?);
            Ok(Subscribe { group, topic, since: Timestamp(input.u64()?) })
        };
        input.list(14, subscribe).map(Self)
    }
}

impl Encoding for RemoveDrainedTopic {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")? })
    }
}
