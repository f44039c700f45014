//! The commands that store several parts of a specification at once, and their encoding.

use bytes::{BufMut, Bytes, BytesMut};
use proto::lite::{GroupAttributes, TopicAttributes};
use proto::{BrokerName, ConsumerGroup, Topic};

use super::attributes::{encode_group_attributes, encode_topic_attributes};
use super::groups::{GroupConfig, encode_group_config};
use super::options::{decode_options, encode_options};
use super::retention::Retention;
use super::topics::{QueueCounts, TopicConfig, encode_counts, encode_topic_config};
use crate::machine::base::codec::text;
use crate::machine::base::{DecodeError, Encoding, Input};

/// A part of a specification. The higher version wins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versioned<T> {
    pub version: u64,
    pub value: T,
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

/// The placement of a topic's keys, and its deduplication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteKeys {
    /// This broker group. The state does not know its name.
    pub broker: BrokerName,
    /// A `TopicKeys`.
    pub encoded: Bytes,
}

impl PutTopicSpec {
    pub fn is_empty(&self) -> bool {
        self.route.is_none() && self.retention.is_none() && self.attributes.is_none()
    }
}

impl Encoding for Box<PutTopicSpec> {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        out.put_u8(self.create_only.into());
        out.put_u8(self.is_copy.into());
        optional(out, self.route.as_ref(), |out, route| {
            encode_topic_config(out, &route.config);
            encode_counts(out, route.counts);
            optional(out, route.options.as_deref(), encode_options);
            encode_options(out, &route.other_hosts);
            optional(out, route.keys.as_ref(), |out, keys| {
                text(out, keys.broker.as_str());
                out.put_u32(u32::try_from(keys.encoded.len()).expect("a request is below 4 GiB"));
                out.put_slice(&keys.encoded);
            });
        });
        versioned(out, self.retention.as_ref(), |out, retention| {
            out.put_u64(retention.ms);
            out.put_u64(retention.bytes);
        });
        versioned(out, self.attributes.as_ref(), |out, attributes| {
            encode_topic_attributes(out, *attributes);
        });
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Box::new(PutTopicSpec {
            topic: input.name("topic")?,
            create_only: input.flag("create_only")?,
            is_copy: input.flag("copy")?,
            route: input.optional(|input| {
                Ok(Route {
                    config: input.topic_config()?,
                    counts: input.counts()?,
                    options: input.optional(decode_options)?,
                    other_hosts: decode_options(input)?,
                    keys: input.optional(|input| {
                        let broker = input.name("broker")?;
                        let length = input.u32()? as usize;
                        Ok(RouteKeys { broker, encoded: input.take(length)? })
                    })?,
                })
            })?,
            retention: input
                .versioned(|input| Ok(Retention { ms: input.u64()?, bytes: input.u64()? }))?,
            attributes: input.versioned(Input::topic_attributes)?,
        }))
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

impl PutGroupSpec {
    pub fn is_empty(&self) -> bool {
        self.config.is_none()
            && self.enabled.is_none()
            && self.options.is_none()
            && self.attributes.is_none()
    }
}

impl Encoding for Box<PutGroupSpec> {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        out.put_u8(self.is_copy.into());
        versioned(out, self.config.as_ref(), encode_group_config);
        versioned(out, self.enabled.as_ref(), |out, enabled| out.put_u8((*enabled).into()));
        versioned(out, self.options.as_ref(), |out, options| encode_options(out, options));
        versioned(out, self.attributes.as_ref(), encode_group_attributes);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Box::new(PutGroupSpec {
            group: input.name("consumer group")?,
            is_copy: input.flag("copy")?,
            config: input.versioned(Input::group_config)?,
            enabled: input.versioned(|input| input.flag("enabled"))?,
            options: input.versioned(decode_options)?,
            attributes: input.versioned(Input::group_attributes)?,
        }))
    }
}

/// A [`PutGroupSpec`] whose attributes, if it stores them, include `lite.sub.wildcard`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutWildcardGroup {
    pub spec: Box<PutGroupSpec>,
    pub wildcard: String,
}

impl Encoding for PutWildcardGroup {
    fn encode(&self, out: &mut BytesMut) {
        self.spec.encode(out);
        text(out, &self.wildcard);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { spec: Encoding::decode(input)?, wildcard: input.text("wildcard")? })
    }
}

fn optional<T: ?Sized>(out: &mut BytesMut, value: Option<&T>, put: impl Fn(&mut BytesMut, &T)) {
    out.put_u8(value.is_some().into());
    if let Some(value) = value {
        put(out, value);
    }
}

fn versioned<T>(out: &mut BytesMut, part: Option<&Versioned<T>>, put: impl Fn(&mut BytesMut, &T)) {
    optional(out, part, |out, part| {
        out.put_u64(part.version);
        put(out, &part.value);
    });
}

impl Input {
    fn optional<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, DecodeError> {
        self.flag("part")?.then(|| read(self)).transpose()
    }

    fn versioned<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<Versioned<T>>, DecodeError> {
        self.optional(|input| Ok(Versioned { version: input.u64()?, value: read(input)? }))
    }
}
