//! Retention commands: message relocation and expiry of parked transactions.

use bytes::{BufMut, Bytes, BytesMut};
use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input, TimerId};

/// Rewrites messages at the end of the log, so that their old segments can be deleted. Returns
/// `Outcome::Carried`.
///
/// Only positions change: every reference that still points to a message's old position is moved
/// into the entry that contains this command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Relocate {
    /// At most [`Relocate::MAX_MESSAGES`].
    pub messages: Vec<RelocatedMessage>,
}

impl Relocate {
    /// Maximum number of messages in one command.
    pub const MAX_MESSAGES: usize = u16::MAX as usize;
}

/// A message to relocate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RelocatedMessage {
    /// The old position.
    pub from: LogOffset,
    /// At most [`RelocatedMessage::MAX_REFERENCES`].
    pub references: Vec<Reference>,
    /// The bytes stored at the old position.
    pub bytes: Bytes,
}

impl RelocatedMessage {
    /// Maximum number of references to one message in one command.
    pub const MAX_REFERENCES: usize = u16::MAX as usize;
}

/// A reference that keeps a message in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reference {
    /// An entry of a queue.
    Entry { topic: Topic, queue: QueueId, offset: QueueOffset },
    /// A pending timer.
    Timer(TimerId),
    /// A half message, by the number of its transaction.
    Half(u64),
}

/// Tags of the [`Reference`] variants. Persisted.
mod reference {
    pub(crate) const ENTRY: u8 = 0;
    pub(crate) const TIMER: u8 = 1;
    pub(crate) const HALF: u8 = 2;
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

/// Expires the messages of a queue below `to`. They are never delivered afterwards, whether or not
/// they were delivered before. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expire {
    pub topic: Topic,
    pub queue: QueueId,
    pub to: QueueOffset,
}

impl Encoding for Expire {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u64(self.to.0);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { topic: input.name("topic")?, queue: input.queue()?, to: input.offset()? })
    }
}
