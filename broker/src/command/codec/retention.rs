//! Binary encoding of the retention commands.

use bytes::{BufMut, Bytes, BytesMut};
use commitlog::position::LogOffset;
use proto::Timestamp;

use super::{DecodeError, Encoding, Input, count_u16, text};
use crate::{
    command::retention::{Reference, Relocate, RelocatedMessage},
    timers::commands::TimerId,
};

/// Tags of the [`Reference`] variants. Persisted.
mod reference {
    pub(super) const ENTRY: u8 = 0;
    pub(super) const TIMER: u8 = 1;
    pub(super) const HALF: u8 = 2;
}

/// Minimum encoded sizes of a reference and of a message header.
const REFERENCE: usize = 9;
const MESSAGE: usize = 14;

impl Encoding for Relocate {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u16(count_u16(self.messages.len()));
        for message in &self.messages {
            out.put_u64(message.from.0);
            out.put_u32(u32::try_from(message.bytes.len()).expect("a message is below 4 GiB"));
            out.put_u16(count_u16(message.references.len()));
            message.references.iter().for_each(|one| put_reference(out, one));
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let mut lens = Vec::new();
        let mut messages = input.list(MESSAGE, |i| {
            let from = LogOffset(i.u64()?);
            lens.push(i.u32()? as usize);
            let references = i.list(REFERENCE, Input::reference)?;
            Ok(RelocatedMessage { from, references, bytes: Bytes::new() })
        })?;
        for (message, len) in messages.iter_mut().zip(lens) {
            message.bytes = input.take(len)?;
        }
        Ok(Self { messages })
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.messages.iter().map(|message| &message.bytes)
    }

    fn work(&self) -> usize {
        self.messages.iter().map(|m| m.references.len()).sum()
    }
}

fn put_reference(out: &mut BytesMut, one: &Reference) {
    match one {
        Reference::Entry { topic, queue, offset } => {
            out.put_u8(reference::ENTRY);
            text(out, topic.as_str());
            out.put_u32(queue.0);
            out.put_u64(offset.0);
        }
        Reference::Timer(timer) => {
            out.put_u8(reference::TIMER);
            out.put_u64(timer.due.0);
            out.put_u64(timer.number);
        }
        Reference::Half(transaction) => {
            out.put_u8(reference::HALF);
            out.put_u64(*transaction);
        }
    }
}

impl Input {
    fn reference(&mut self) -> Result<Reference, DecodeError> {
        Ok(match self.u8()? {
            reference::ENTRY => Reference::Entry {
                topic: self.name("topic")?,
                queue: self.queue()?,
                offset: self.offset()?,
            },
            reference::TIMER => {
                Reference::Timer(TimerId { due: Timestamp(self.u64()?), number: self.u64()? })
            }
            reference::HALF => Reference::Half(self.u64()?),
            value => return Err(DecodeError::UnknownValue { field: "reference", value }),
        })
    }
}
