//! Commands that commit and reset consumer offsets.

use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};

use crate::machine::base::layout;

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

layout!(struct CommitOffset { group, topic, queue, offset });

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

layout! {
    struct ResetOffsets { group, topic, queues }

    fn work(&self) -> usize {
        self.queues.len()
    }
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

layout! {
    enum ResetTo as "reset_to" {
        0 => Begin,
        1 => End,
        2 => Offset(offset),
    }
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

layout!(struct FollowReset { group, topic, queue, reset });
