//! The command that sets a quota, and its encoding.

use std::fmt;

use bytes::{BufMut, BytesMut};
use proto::{ClientId, ConsumerGroup, Topic};

use crate::machine::base::codec::text;
use crate::machine::base::{DecodeError, Encoding, Input};

/// Sets a rate limit. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutQuota {
    pub of: QuotaTarget,
    pub quota: Quota,
}

impl Encoding for PutQuota {
    fn encode(&self, out: &mut BytesMut) {
        encode_quota_target(out, &self.of);
        out.put_u64(self.quota.messages_per_second);
        out.put_u64(self.quota.bytes_per_second);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let of = input.quota_target()?;
        let quota = Quota { messages_per_second: input.u64()?, bytes_per_second: input.u64()? };
        Ok(Self { of, quota })
    }
}

/// The target of a quota.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaTarget {
    /// Limits sends to the topic. The topic need not exist yet; deleting it deletes the quota.
    Topic(Topic),
    /// Limits deliveries to the group. The group need not exist yet; deleting it deletes the quota.
    Group(ConsumerGroup),
    /// Limits the client's sends and the deliveries to it.
    Client(ClientId),
}

impl fmt::Display for QuotaTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(topic) => write!(f, "topic {topic}"),
            Self::Group(group) => write!(f, "consumer group {group}"),
            Self::Client(client) => write!(f, "client {client}"),
        }
    }
}

/// Rate limits; 0 means unlimited. The default is unlimited, which equals having no quota.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Quota {
    pub messages_per_second: u64,
    pub bytes_per_second: u64,
}

/// Tags of the [`QuotaTarget`] variants. Persisted.
mod quota_target {
    pub(crate) const TOPIC: u8 = 0;
    pub(crate) const GROUP: u8 = 1;
    pub(crate) const CLIENT: u8 = 2;
}

/// Encodes a quota target. Commands and the key-value store share this encoding.
pub(crate) fn encode_quota_target(out: &mut BytesMut, of: &QuotaTarget) {
    let (kind, name) = match of {
        QuotaTarget::Topic(topic) => (quota_target::TOPIC, topic.as_str()),
        QuotaTarget::Group(group) => (quota_target::GROUP, group.as_str()),
        QuotaTarget::Client(client) => (quota_target::CLIENT, client.as_str()),
    };
    out.put_u8(kind);
    text(out, name);
}

/// Decodes the output of [`encode_quota_target`].
pub(crate) fn decode_quota_target(bytes: bytes::Bytes) -> Result<QuotaTarget, DecodeError> {
    let mut input = Input(bytes);
    let of = input.quota_target()?;
    input.end(of)
}

impl Input {
    fn quota_target(&mut self) -> Result<QuotaTarget, DecodeError> {
        Ok(match self.u8()? {
            quota_target::TOPIC => QuotaTarget::Topic(self.name("topic")?),
            quota_target::GROUP => QuotaTarget::Group(self.name("consumer group")?),
            quota_target::CLIENT => QuotaTarget::Client(self.name("client id")?),
            value => return Err(DecodeError::UnknownValue { field: "limited", value }),
        })
    }
}
