//! Retention commands: expiry, relocation, and the consumer groups that hold messages.

use bytes::{BufMut, Bytes, BytesMut};
use commitlog::position::LogOffset;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::base::codec::count_u16;
use crate::machine::base::{DecodeError, Encoding, Field, Input, TimerId, layout};
use crate::machine::catalog::AddSubscriptions;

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

layout! {
    enum Reference as "reference" {
        0 => Entry { topic, queue, offset },
        1 => Timer(timer),
        2 => Half(transaction),
    }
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
            message.references.encode_field(out);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let mut lens = Vec::new();
        let mut messages = input.list(MESSAGE, |i| {
            let from = LogOffset(i.u64()?);
            lens.push(i.u32()? as usize);
            let references = i.list(REFERENCE, Reference::decode)?;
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

/// Expires the messages of a queue below `to`. They are never delivered afterwards, whether or not
/// they were delivered before. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expire {
    pub topic: Topic,
    pub queue: QueueId,
    pub to: QueueOffset,
}

layout!(struct Expire { topic, queue, to });

/// Lets the replicas remove each segment before the one at `below` as soon as nothing refers to it,
/// although older segments stay. Returns `Outcome::Done`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReleaseSegments {
    pub below: LogOffset,
}

layout!(struct ReleaseSegments { below });

/// An [`Expire`] of messages that consumer groups have not consumed, which it counts for them.
/// Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpireUnread {
    pub expire: Expire,
    /// The unread messages of each consumer group. At most [`MAX_LISTED_GROUPS`].
    pub unread: Vec<(ConsumerGroup, u64)>,
}

layout!(struct ExpireUnread { expire, unread });

/// Maximum number of consumer groups in one command.
pub const MAX_LISTED_GROUPS: usize = 4096;

/// An [`AddSubscriptions`] whose consumer groups wait for all messages of their topics until they have
/// an offset. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeepUnread(pub AddSubscriptions);

layout!(struct KeepUnread { 0 });

/// Removes a consumer group's offsets and deliveries in one topic. The topic's present messages then
/// count as consumed by it. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgetTopic {
    pub group: ConsumerGroup,
    pub topic: Topic,
}

layout!(struct ForgetTopic { group, topic });

/// Records when consumer groups last had a member. Unknown groups are ignored. Returns
/// `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordActivity {
    /// At most [`MAX_LISTED_GROUPS`].
    pub groups: Vec<(ConsumerGroup, Timestamp)>,
}

layout!(struct RecordActivity { groups });
