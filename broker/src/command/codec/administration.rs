//! Binary encoding of the admin commands.

use bytes::{BufMut, BytesMut};

use super::{DecodeError, Encoding, Input, text};
use crate::{
    command::{
        PutGroup,
        administration::{CloseQueues, DeleteGroup, DeleteTopic, RetireTopic, SwitchGroup},
        setting::{PutLiveSetting, PutSetting, Setting},
    },
    quotas::commands::PutQuota,
    retention::commands::PutRetention,
};

/// First byte of a [`Setting`]: the tag that it has as a command of its own. Persisted.
mod setting {
    pub(super) const GROUP: u8 = 2;
    pub(super) const SWITCH: u8 = 62;
    pub(super) const QUOTA: u8 = 63;
    pub(super) const RETENTION: u8 = 64;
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
