//! The commands that store several parts of a specification at once, and their encoding.

use bytes::{BufMut, Bytes, BytesMut};
use proto::lite::{GroupAttributes, TopicAttributes};
use proto::{BrokerName, ConsumerGroup, Topic};

use super::groups::GroupConfig;
use super::retention::Retention;
use super::topics::{QueueCounts, TopicConfig};
use crate::machine::base::codec::text;
use crate::machine::base::{DecodeError, Encoding, Field, Input, layout};

/// A part of a specification. The higher version wins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versioned<T> {
    pub version: u64,
    pub value: T,
}

/// An optional part of a specification. The field's label belongs to the value, not to the flag.
impl<T: Field> Field for Option<Versioned<T>> {
    const MIN_BYTES: usize = 1;

    fn encode_field(&self, out: &mut BytesMut) {
        self.is_some().encode_field(out);
        if let Some(part) = self {
            out.put_u64(part.version);
            part.value.encode_field(out);
        }
    }

    fn decode_field(input: &mut Input, label: &'static str) -> Result<Self, DecodeError> {
        if !input.flag("part")? {
            return Ok(None);
        }
        Ok(Some(Versioned { version: input.u64()?, value: input.field(label)? }))
    }
}

/// Creates or changes a topic: all given parts, or none. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutTopicSpec {
    pub topic: Topic,
    /// Rejects a topic that exists with another version.
    pub create_only: bool,
    /// The parts come from another broker group. One that is not newer than this group's, or than
    /// its deletion of the topic, is skipped instead of rejected.
    pub is_copy: bool,
    /// Required for a new topic.
    pub route: Option<Route>,
    pub retention: Option<Versioned<Retention>>,
    pub attributes: Option<Versioned<TopicAttributes>>,
}

layout! {
    struct PutTopicSpec {
        topic,
        create_only,
        is_copy as "copy",
        route as "part",
        retention,
        attributes,
    }
}

/// The part of a topic that has the version of its `config`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    pub config: TopicConfig,
    pub counts: QueueCounts,
    /// A `TopicOptions`. `None` leaves the options as they are.
    pub options: Option<Bytes>,
    /// An `OtherHosts`, or empty.
    pub other_hosts: Bytes,
    /// `None` removes those that the topic has.
    pub keys: Option<RouteKeys>,
}

layout!(struct Route { config, counts, options as "part", other_hosts, keys as "part" });

/// The placement of a topic's keys, and its deduplication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteKeys {
    /// This broker group. The state does not know its name.
    pub broker: BrokerName,
    /// A `TopicKeys`.
    pub encoded: Bytes,
}

impl Encoding for RouteKeys {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.broker.as_str());
        out.put_u32(u32::try_from(self.encoded.len()).expect("a request is below 4 GiB"));
        out.put_slice(&self.encoded);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let broker = input.name("broker")?;
        let length = input.u32()? as usize;
        Ok(Self { broker, encoded: input.take(length)? })
    }
}

impl PutTopicSpec {
    pub fn is_empty(&self) -> bool {
        self.route.is_none() && self.retention.is_none() && self.attributes.is_none()
    }
}

/// Creates or changes a consumer group: all given parts, or none. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutGroupSpec {
    pub group: ConsumerGroup,
    /// As in [`PutTopicSpec`].
    pub is_copy: bool,
    pub config: Option<Versioned<GroupConfig>>,
    pub enabled: Option<Versioned<bool>>,
    /// A `GroupOptions` of the same version.
    pub options: Option<Versioned<Bytes>>,
    pub attributes: Option<Versioned<GroupAttributes>>,
}

layout!(struct PutGroupSpec { group, is_copy as "copy", config, enabled, options, attributes });

impl PutGroupSpec {
    pub fn is_empty(&self) -> bool {
        self.config.is_none()
            && self.enabled.is_none()
            && self.options.is_none()
            && self.attributes.is_none()
    }
}

/// A [`PutGroupSpec`] whose attributes, if it stores them, include `lite.sub.wildcard`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutWildcardGroup {
    pub spec: Box<PutGroupSpec>,
    pub wildcard: String,
}

layout!(struct PutWildcardGroup { spec, wildcard });
