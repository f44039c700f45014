//! Retries and dead letters of offloaded messages. They point into the log, so their command brings
//! the message back.

use bytes::{BufMut, Bytes, BytesMut};
use commitlog::position::LogOffset;

use super::{DeadLetter, DeadLetterApplier, DeadLetterExpired, ResendMessage, SendBack};
use crate::machine::base::{ApplyContext, DecodeError, Encoding, Input, Outcome, layout};
use crate::machine::queues::{Checksum, EntryKey, QueueEntry};
use crate::store::{self, TopicId};

/// Applies a command with a copy of the offloaded message that it refers to, and returns its outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WithMessage {
    pub command: FailureCommand,
    pub entry: EntryKey,
    pub tag_hash: u64,
    /// Empty if the message is lost.
    pub bytes: Bytes,
}

/// A command for a message that a consumer failed to process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FailureCommand {
    DeadLetter(DeadLetter),
    Expired(DeadLetterExpired),
    SendBack(SendBack),
    /// Needs a higher feature level than [`WithMessage`].
    Resend(ResendMessage),
}

layout! {
    enum FailureCommand as "command" {
        0 => DeadLetter(command),
        1 => Expired(command),
        2 => SendBack(command),
        3 => Resend(command),
    }
}

impl Encoding for WithMessage {
    fn encode(&self, out: &mut BytesMut) {
        self.command.encode(out);

        let (topic, queue, offset) = self.entry;
        out.put_u32(topic.0);
        out.put_u32(queue.0);
        out.put_u64(offset.0);
        out.put_u64(self.tag_hash);
        out.put_u32(u32::try_from(self.bytes.len()).expect("a message is below 4 GiB"));
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let command = FailureCommand::decode(input)?;
        let entry = (TopicId(input.u32()?), input.queue()?, input.offset()?);
        let tag_hash = input.u64()?;
        let len = input.u32()?;
        Ok(Self { command, entry, tag_hash, bytes: input.take(len as usize)? })
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        std::iter::once(&self.bytes)
    }
}

/// A stored message that a retry, a dead letter or a copy is to point to.
#[derive(Debug, Clone, Copy)]
pub(super) struct MessageInLog {
    pub(super) position: LogOffset,
    pub(super) len: u32,
    pub(super) tag_hash: u64,
    pub(super) checksum: Checksum,
}

impl DeadLetterApplier<'_> {
    pub(crate) fn with_message(
        mut self,
        at: ApplyContext,
        c: WithMessage,
    ) -> Result<Outcome, store::Error> {
        // The command's last byte stands for a lost message.
        let len = u32::try_from(c.bytes.len().max(1)).expect("a message is below 4 GiB");
        let position = LogOffset(at.end.0 - u64::from(len));
        if c.bytes.is_empty() {
            self.queues.mark_lost(self.core, position..at.end);
        }
        let offset = c.entry.2;
        let tag_hash = c.tag_hash;
        self.supplied =
            Some((c.entry, QueueEntry { offset, position, len, tag_hash, visible: at.stamp }));
        match c.command {
            FailureCommand::DeadLetter(command) => self.dead_letter(at, &command),
            FailureCommand::Expired(command) => self.dead_letter_expired(at, &command),
            FailureCommand::SendBack(command) => self.send_back(at, command),
            FailureCommand::Resend(command) => self.resend_message(at, &command),
        }
    }

    /// Whether a message is offloaded, and the command has no copy of it.
    pub(super) fn needs_message(&self, key: EntryKey) -> bool {
        self.catalog.topics.get(key.0).is_offloaded(key.1, key.2)
            && self.supplied.is_none_or(|(supplied, _)| supplied != key)
    }

    /// The message of an entry that is in the log.
    pub(super) fn message_in_log(&self, key: EntryKey) -> Result<MessageInLog, store::Error> {
        let (entry, checksum) = match self.supplied.filter(|(supplied, _)| *supplied == key) {
            Some((_, entry)) => (entry, None),
            None => (
                self.queues.entries_at(self.catalog, key.0, key.1, &[key.2])?[0],
                self.queues.kept_checksum(self.core, self.catalog, key)?,
            ),
        };

        let QueueEntry { position, len, tag_hash, .. } = entry;
        Ok(MessageInLog { position, len, tag_hash, checksum })
    }
}
