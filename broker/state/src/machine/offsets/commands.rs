//! Commands that commit and reset consumer offsets.

use bytes::{BufMut, BytesMut};
use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};

use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input};

/// Marks all messages of a queue below `offset` as consumed by the group. Returns
/// `Outcome::OffsetCommitted`.
///
/// Never moves back: an offset at or below the committed one changes nothing. Pull and pop share
/// the group's offset: in-flight deliveries below `offset` count as acknowledged, and pops continue
/// at `offset` or later. The first commit creates the consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitOffset {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub queue: QueueId,
    pub offset: QueueOffset,
}

/// Moves a consumer group's offsets in queues of a topic, forward or back, atomically. Returns
/// `Outcome::OffsetsReset`.
///
/// In-flight deliveries in these queues end, and their receipt handles become invalid. Commits are
/// rejected until the group has pulled from the new offset (see [`FollowReset`]), so that a running
/// consumer cannot undo the reset by committing messages it fetched earlier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResetOffsets {
    pub group: ConsumerGroup,
    pub topic: Topic,
    /// At most [`ResetOffsets::MAX_QUEUES`].
    pub queues: Vec<(QueueId, ResetTo)>,
}

impl ResetOffsets {
    /// Maximum number of queues in one command.
    pub const MAX_QUEUES: usize = u16::MAX as usize;
}

/// The target of an offset reset in one queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResetTo {
    /// The first retained message of the queue.
    Begin,
    /// The end of the queue: the next message to be appended.
    End,
    /// The offset of a retained message, or of the queue's end.
    Offset(QueueOffset),
}

/// Records that the group has pulled from a reset's offset, so commits are accepted again. Returns
/// `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowReset {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub queue: QueueId,
    /// The id of the reset that was followed. A later reset stays pending.
    pub reset: u64,
}

/// Tags of the [`ResetTo`] variants. Persisted.
mod to {
    pub(crate) const BEGIN: u8 = 0;
    pub(crate) const END: u8 = 1;
    pub(crate) const OFFSET: u8 = 2;
}

impl Encoding for CommitOffset {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u64(self.offset.0);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            queue: input.queue()?,
            offset: input.offset()?,
        })
    }
}

impl Encoding for ResetOffsets {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u16(count_u16(self.queues.len()));
        for (queue, reset_to) in &self.queues {
            out.put_u32(queue.0);
            match reset_to {
                ResetTo::Begin => out.put_u8(to::BEGIN),
                ResetTo::End => out.put_u8(to::END),
                ResetTo::Offset(offset) => {
                    out.put_u8(to::OFFSET);
                    out.put_u64(offset.0);
                }
            }
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            queues: input.list(5, |i| Ok((i.queue()?, i.reset_to()?)))?,
        })
    }

    fn work(&self) -> usize {
        self.queues.len()
    }
}

impl Encoding for FollowReset {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u64(self.reset);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            queue: input.queue()?,
            reset: input.u64()?,
        })
    }
}

impl Input {
    fn reset_to(&mut self) -> Result<ResetTo, DecodeError> {
        Ok(match self.u8()? {
            to::BEGIN => ResetTo::Begin,
            to::END => ResetTo::End,
            to::OFFSET => ResetTo::Offset(QueueOffset(self.u64()?)),
            value => return Err(DecodeError::UnknownValue { field: "reset_to", value }),
        })
    }
}
