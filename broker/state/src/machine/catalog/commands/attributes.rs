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
            encode_topic_attributes(out, *attributes);
        }
        Attributes::Group(group, attributes) => {
            out.put_u8(1);
            text(out, group.as_str());
            encode_group_attributes(out, attributes);
        }
    }
}

pub(super) fn encode_topic_attributes(out: &mut BytesMut, attributes: TopicAttributes) {
    out.put_u32(attributes.expiration_s);
    out.put_u32(attributes.quota);
}

pub(super) fn encode_group_attributes(out: &mut BytesMut, attributes: &GroupAttributes) {
    out.put_u8(attributes.bind_topic.is_some().into());
    attributes.bind_topic.iter().for_each(|topic| text(out, topic.as_str()));
    out.put_u8(attributes.exclusive.into());
    out.put_u8(attributes.reset_on_takeover.into());
    out.put_u8(attributes.reset_on_unsubscribe.into());
    out.put_u32(attributes.client_quota);
    out.put_u32(attributes.priority_factor);
}

/// The stored attributes of a topic or a consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttributeRecord {
    pub version: u64,
    pub attributes: Attributes,
    /// The `lite.sub.wildcard` of a consumer group, which the released [`Attributes`] cannot hold.
    pub wildcard: Option<String>,
}

impl AttributeRecord {
    /// Without a wildcard, these are the bytes that earlier releases store.
    pub(crate) fn encode(&self) -> BytesMut {
        let mut out = BytesMut::new();
        encode_attributes(&mut out, self.version, &self.attributes);
        if let Some(wildcard) = &self.wildcard {
            text(&mut out, wildcard);
        }
        out
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut input = Input(bytes);
        let version = input.u64()?;
        let attributes = input.attributes()?;
        let has_wildcard = matches!(attributes, Attributes::Group(..)) && !input.0.is_empty();
        let wildcard = has_wildcard.then(|| input.text("wildcard")).transpose()?;
        input.end(Self { version, attributes, wildcard })
    }
}

impl Input {
    pub(crate) fn attributes(&mut self) -> Result<Attributes, DecodeError> {
        Ok(if self.flag("kind")? {
            Attributes::Group(self.name("consumer group")?, self.group_attributes()?)
        } else {
            Attributes::Topic(self.name("topic")?, self.topic_attributes()?)
        })
    }

    pub(super) fn topic_attributes(&mut self) -> Result<TopicAttributes, DecodeError> {
        Ok(TopicAttributes { expiration_s: self.u32()?, quota: self.u32()? })
    }

    pub(super) fn group_attributes(&mut self) -> Result<GroupAttributes, DecodeError> {
        Ok(GroupAttributes {
            bind_topic: self.flag("bound")?.then(|| self.name("topic")).transpose()?,
            exclusive: self.flag("exclusive")?,
            reset_on_takeover: self.flag("reset on takeover")?,
            reset_on_unsubscribe: self.flag("reset on unsubscribe")?,
            client_quota: self.u32()?,
            priority_factor: self.u32()?,
        })
    }
}
