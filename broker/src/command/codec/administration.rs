//! Binary encoding of the admin commands.

use bytes::{BufMut, BytesMut};

use super::{DecodeError, Encoding, Input, text};
use crate::{
    command::{
        PutGroup,
        administration::{
            CloseQueues, DeleteGroup, DeleteTopic, PutQuota, Quota, QuotaTarget, RetireTopic,
            SwitchGroup,
        },
        setting::{PutLiveSetting, PutSetting, Setting},
    },
    retention::commands::PutRetention,
};

/// First byte of a [`Setting`]: the tag that it has as a command of its own. Persisted.
mod setting {
    pub(super) const GROUP: u8 = 2;
    pub(super) const SWITCH: u8 = 62;
    pub(super) const QUOTA: u8 = 63;
    pub(super) const RETENTION: u8 = 64;
}

/// Tags of the [`QuotaTarget`] variants. Persisted.
mod quota_target {
    pub(super) const TOPIC: u8 = 0;
    pub(super) const GROUP: u8 = 1;
    pub(super) const CLIENT: u8 = 2;
}

impl Encoding for DeleteTopic {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")? })
    }
}

impl Encoding for DeleteGroup {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { group: input.name("consumer group")? })
    }
}

impl Encoding for SwitchGroup {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        out.put_u8(self.enabled.into());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { group: input.name("consumer group")?, enabled: input.flag("enabled")? })
    }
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

impl Encoding for CloseQueues {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")? })
    }
}

impl Encoding for PutSetting {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.version);
        match &self.setting {
            Setting::Group(command) => {
                out.put_u8(setting::GROUP);
                command.encode(out);
            }
            Setting::Switch(command) => {
                out.put_u8(setting::SWITCH);
                command.encode(out);
            }
            Setting::Quota(command) => {
                out.put_u8(setting::QUOTA);
                command.encode(out);
            }
            Setting::Retention(command) => {
                out.put_u8(setting::RETENTION);
                command.encode(out);
            }
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let version = input.u64()?;
        let setting = match input.u8()? {
            setting::GROUP => Setting::Group(PutGroup::decode(input)?),
            setting::SWITCH => Setting::Switch(SwitchGroup::decode(input)?),
            setting::QUOTA => Setting::Quota(PutQuota::decode(input)?),
            setting::RETENTION => Setting::Retention(PutRetention::decode(input)?),
            value => return Err(DecodeError::UnknownValue { field: "setting", value }),
        };
        Ok(Self { version, setting })
    }
}

impl Encoding for PutLiveSetting {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.version);
        text(out, &self.key);
        out.put_u8(self.value.is_some().into());
        if let Some(value) = &self.value {
            text(out, value);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let (version, key) = (input.u64()?, input.text("key")?);
        let value = input.flag("value")?.then(|| input.text("value")).transpose()?;
        Ok(Self { version, key, value })
    }
}

impl Encoding for RetireTopic {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")? })
    }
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
