//! Binary encoding of the delayed message commands.

use bytes::{BufMut, Bytes, BytesMut};
use proto::Timestamp;

use super::{DecodeError, Encoding, Input, count_u16, put_message_header, text};
use crate::command::timers::{AppendDelayed, DelayedMessage, Fire, Recall, TimerId};

impl Encoding for AppendDelayed {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u16(count_u16(self.messages.len()));
        for DelayedMessage { due, message } in &self.messages {
            out.put_u64(due.0);
            put_message_header(out, message);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let topic = input.name("topic")?;
        let queue = input.queue()?;
        let mut lens = Vec::new();
        let mut messages = input.list(22, |i| {
            let due = Timestamp(i.u64()?);
            lens.push(i.u32()? as usize);
            Ok(DelayedMessage { due, message: i.message_header()? })
        })?;
        if messages.is_empty() {
            return Err(DecodeError::NoMessages);
        }
        for (delayed, len) in messages.iter_mut().zip(lens) {
            delayed.message.bytes = input.take(len)?;
        }
        Ok(Self { topic, queue, messages })
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.messages.iter().map(|delayed| &delayed.message.bytes)
    }

    fn work(&self) -> usize {
        self.messages.len()
    }
}

impl Encoding for Fire {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u32(self.most);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { most: input.u32()? })
    }

    fn work(&self) -> usize {
        self.most as usize
    }
}

impl Encoding for Recall {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        out.put_u64(self.timer.due.0);
        out.put_u64(self.timer.number);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let topic = input.name("topic")?;
        let timer = TimerId { due: Timestamp(input.u64()?), number: input.u64()? };
        Ok(Self { topic, timer })
    }
}
