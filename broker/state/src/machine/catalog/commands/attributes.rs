//! The attributes of topics and consumer groups, and their encoding.

use bytes::{BufMut, Bytes, BytesMut};
use proto::lite::{GroupAttributes, TopicAttributes};
use proto::{ConsumerGroup, Topic};

use crate::machine::base::codec::text;
use crate::machine::base::{DecodeError, Encoding, Input, layout};

/// All attributes of a topic or a consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Attributes {
    Topic(Topic, TopicAttributes),
    Group(ConsumerGroup, GroupAttributes),
}

// Commands, the store and the digest share this layout.
layout! {
    enum Attributes as "kind" {
        0 => Topic(topic, attributes),
        1 => Group(group, attributes),
    }
}

layout!(struct TopicAttributes { expiration_s, quota });

layout! {
    struct GroupAttributes {
        bind_topic as "bound",
        exclusive,
        reset_on_takeover as "reset on takeover",
        reset_on_unsubscribe as "reset on unsubscribe",
        client_quota,
        priority_factor,
    }
}

/// The stored attributes of a topic or a consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttributeRecord {
    pub version: u64,
    pub attributes: Attributes,
    /// The `lite.sub.wildcard` of a consumer group. The encoding of [`Attributes`] has no room for it.
    pub wildcard: Option<String>,
}

impl AttributeRecord {
    /// Without a wildcard, these are the bytes that earlier releases store.
    pub(crate) fn encode(&self) -> BytesMut {
        let mut out = BytesMut::new();
        out.put_u64(self.version);
        self.attributes.encode(&mut out);
        if let Some(wildcard) = &self.wildcard {
            text(&mut out, wildcard);
        }
        out
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut input = Input(bytes);
        let version = input.u64()?;
        let attributes = Attributes::decode(&mut input)?;
        let has_wildcard = matches!(attributes, Attributes::Group(..)) && !input.0.is_empty();
        let wildcard = has_wildcard.then(|| input.text("wildcard")).transpose()?;
        input.end(Self { version, attributes, wildcard })
    }
}
