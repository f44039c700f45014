//! Binary encoding of the admin commands.

use bytes::{BufMut, BytesMut};

use super::{DecodeError, Encoding, Input, text};
use crate::command::administration::{
    CloseQueues, DeleteGroup, DeleteTopic, RetireTopic, SwitchGroup,
};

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

impl Encoding for RetireTopic {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")? })
    }
}
