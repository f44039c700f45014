//! The record of an object: the next range of every queue of one topic.

use std::ops::Range;

use proto::admin::OffsetRange;
use proto::{QueueId, QueueOffset};

use crate::store::TopicId;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectId {
    pub topic: TopicId,
    /// Consecutive within the topic. Offsets and times never decrease from one object to the next.
    pub number: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Object {
    pub id: ObjectId,
    pub record: ObjectRecord,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ObjectRecord {
    #[prost(fixed64, tag = "1")]
    pub directory: u64,
    /// The term of the leader that uploaded it.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(fixed64, tag = "3")]
    pub nonce: u64,
    #[prost(uint32, tag = "4")]
    pub size: u32,
    /// The index ends the object, and has the checksums of the rest.
    #[prost(uint32, tag = "5")]
    pub index_len: u32,
    #[prost(fixed32, tag = "6")]
    pub index_crc: u32,
    /// When its first and last message entered their queues.
    #[prost(uint64, tag = "7")]
    pub first_time: u64,
    #[prost(uint64, tag = "8")]
    pub last_time: u64,
    #[prost(uint32, tag = "9")]
    pub message_bytes: u32,
    /// The lowest position that its messages had in the log.
    #[prost(uint64, tag = "10")]
    pub log_position: u64,
    /// The first offset and the number of messages, by queue.
    #[prost(uint64, repeated, tag = "11")]
    pub starts: Vec<u64>,
    #[prost(uint32, repeated, tag = "12")]
    pub counts: Vec<u32>,
    /// Unique within the broker group. Assigned when the record is committed.
    #[prost(uint64, tag = "13")]
    pub serial: u64,
    /// An operator has given up every message of it that cannot be read.
    #[prost(bool, tag = "14")]
    pub skipped: bool,
    /// An operator has given up these messages, and the keys that cannot be read.
    #[prost(message, optional, tag = "15")]
    pub skipped_blocks: Option<SkippedBlocks>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SkippedBlocks {
    #[prost(message, repeated, tag = "1")]
    pub ranges: Vec<OffsetRange>,
}

impl SkippedBlocks {
    /// Whether they include these offsets of a queue.
    pub fn cover(&self, queue: u32, mut offsets: Range<u64>) -> bool {
        while !offsets.is_empty() {
            let holds_start = |range: &&OffsetRange| {
                range.queue_id == queue
                    && (range.first_offset..=range.last_offset).contains(&offsets.start)
            };
            let Some(range) = self.ranges.iter().find(holds_start) else { return false };
            offsets.start = range.last_offset.saturating_add(1);
        }
        true
    }
}

impl ObjectRecord {
    /// Bounds the time to apply `Offload`.
    pub const MAX_MESSAGES: u64 = 1 << 16;

    /// `0..0` for a queue that was added later.
    pub fn range(&self, queue: QueueId) -> Range<QueueOffset> {
        let found = self.starts.get(queue.0 as usize).zip(self.counts.get(queue.0 as usize));
        let (start, count) = found.unwrap_or((&0, &0));
        QueueOffset(*start)..QueueOffset(start.saturating_add((*count).into()))
    }

    /// The range of every queue, including the empty ones.
    pub fn ranges(&self) -> impl Iterator<Item = (QueueId, Range<QueueOffset>)> {
        (0..).map(QueueId).take(self.starts.len()).map(|queue| (queue, self.range(queue)))
    }

    /// Whether an operator has given up all these messages.
    pub fn has_skipped(&self, ranges: &[OffsetRange]) -> bool {
        let covers = |blocks: &SkippedBlocks| {
            ranges.iter().all(|range| {
                blocks.cover(range.queue_id, range.first_offset..range.last_offset + 1)
            })
        };
        self.skipped || self.skipped_blocks.as_ref().is_some_and(covers)
    }

    pub(crate) fn has_skipped_message(&self, queue: QueueId, offset: QueueOffset) -> bool {
        let covers = |blocks: &SkippedBlocks| blocks.cover(queue.0, offset.0..offset.next().0);
        self.skipped || self.skipped_blocks.as_ref().is_some_and(covers)
    }

    pub fn ends(&self) -> Vec<u64> {
        self.ranges().map(|(_, range)| range.end.0).collect()
    }

    pub fn messages(&self) -> u64 {
        self.counts.iter().copied().map(u64::from).sum()
    }
}
