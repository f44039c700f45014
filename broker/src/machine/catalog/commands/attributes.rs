//! The attributes of topics and consumer groups, and their encoding.

use bytes::{BufMut as _, Bytes, BytesMut};
use proto::lite::{GroupAttributes, TopicAttributes};
use proto::{ConsumerGroup, Topic};

use crate::machine::base::codec::text;
use crate::machine::base::{DecodeError, Input};

/// All attributes of a topic or a consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Attributes {
    Topic(Topic, TopicAttributes),
    Group(ConsumerGroup, GroupAttributes),
}

/// Encodes attributes. Commands and the key-value store share this encoding.
pub(crate) fn encode_attributes(out: &mut BytesMut, version: u64, attributes: &Attributes) {
    out.put_u64(version);
    match attributes {
        Attributes::Topic(topic, attributes) => {
            out.put_u8(0);
            text(out, topic.as_str());
            out.put_u32(attributes.expiration_s);
            out.put_u32(attributes.quota);
        }
        Attributes::Group(group, attributes) => {
            out.put_u8(1);
            text(out, group.as_str());
            out.put_u8(attributes.bind_topic.is_some().into());
            attributes.bind_topic.iter().for_each(|topic| text(out, topic.as_str()));
            out.put_u8(attributes.exclusive.into());
            out.put_u8(attributes.reset_on_takeover.into());
            out.put_u8(attributes.reset_on_unsubscribe.into());
            out.put_u32(attributes.client_quota);
            out.put_u32(attributes.priority_factor);
        }
    }
}

/// Decodes the output of [`encode_attributes`].
pub(crate) fn decode_attributes(bytes: Bytes) -> Result<(u64, Attributes), DecodeError> {
    let mut input = Input(bytes);
    let attributes = (input.u64()?, input.attributes()?);
    input.end(attributes)
}
