//! Commands for delayed messages.

use bytes::{BufMut, Bytes, BytesMut};
use proto::{QueueId, Timestamp, Topic};

use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input, TimerId, layout};
use crate::machine::queues::NewMessage;
use crate::machine::queues::commands::put_message_header;

/// Stores messages of which at least one is delayed. Returns `Outcome::Delayed`.
///
/// A message that is already due in log time enters its queue immediately, as with
/// `Append`. The others get a timer, and enter their queue when a [`Fire`] finds them due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendDelayed {
    pub topic: Topic,
    /// The queue that the messages enter when they are due.
    pub queue: QueueId,
    /// At least one, at most `Append::MAX_MESSAGES`.
    pub messages: Vec<DelayedMessage>,
}

/// A message and its delivery time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelayedMessage {
    /// The earliest delivery time, in log time. 0 for a message that is not delayed.
    pub due: Timestamp,
    pub message: NewMessage,
}

/// Enqueues the messages that are due at the command's log time, ordered by due time and then by
/// send order. Returns `Outcome::Fired`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fire {
    /// Maximum number of timers to fire.
    pub most: u32,
}

layout! {
    struct Fire { most }

    fn work(&self) -> usize {
        self.most as usize
    }
}

/// Cancels a delayed message that has not been delivered yet. Returns `Outcome::Recalled`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recall {
    pub topic: Topic,
    pub timer: TimerId,
}

layout!(struct Recall { topic, timer });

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
