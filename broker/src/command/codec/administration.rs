//! Binary encoding of the admin commands.

use bytes::BytesMut;

use super::{DecodeError, Encoding, Input, text};
use crate::command::administration::{CloseQueues, DeleteTopic, RetireTopic};

impl Encoding for DeleteTopic {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")? })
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
