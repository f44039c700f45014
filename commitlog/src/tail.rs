//! The end of the log, and the placement of the next entry.
//!
//! Placement is pure: it depends only on the earlier entries and the segment size, so every replica
//! lays out the same bytes.

use bytes::Bytes;

use crate::frame::{FrameHeader, FrameKind, HEADER_LEN, frame_len, padding};
use crate::header::SegmentHeader;
use crate::identity::GroupId;
use crate::layout::{FRAME_HEADER, SEGMENT_HEADER};
use crate::position::{LogId, LogIndex, LogOffset};
use crate::record::Record;

/// The end of the entries placed so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tail {
    /// Offset of the next frame, if it fits the segment. It is a multiple of the segment size only
    /// while there is no segment.
    pub(crate) end: LogOffset,
    /// The last entry that is physically present.
    pub(crate) last: Option<LogId>,
    /// The next index in this segment; `None` while there is no segment.
    pub(crate) next: Option<LogIndex>,
    /// Checksum that the next frame carries.
    pub(crate) chain: u32,
}

/// One write operation. A sequence of them is contiguous in log offsets.
#[derive(Clone, Debug)]
pub(crate) enum Op {
    /// Roll to a new segment.
    Segment(SegmentHeader),
    /// Pad to the segment's end.
    Pad {
        offset: LogOffset,
        len: u64,
        header: Option<[u8; HEADER_LEN]>,
    },
    Frame {
        offset: LogOffset,
        header: [u8; HEADER_LEN],
        body: Bytes,
    },
}

/// Placement parameters that are fixed for a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Geometry {
    pub(crate) group_id: GroupId,
    pub(crate) segment_size: u64,
}

impl Tail {
    /// The tail of a log without segments.
    pub(crate) const EMPTY: Self = Self { end: LogOffset(0), last: None, next: None, chain: 0 };

    /// The tail of a log that ends with this segment's header.
    pub(crate) fn at_start_of(header: &SegmentHeader) -> Self {
        Self {
            end: header.base + SEGMENT_HEADER,
            last: header.prev,
            next: Some(header.first_index),
            chain: header.chain,
        }
    }

    /// The tail after this frame, which starts at `self.end`.
    pub(crate) fn advance(&self, header: &FrameHeader, chain: u32) -> Self {
        Self {
            end: self.end + header.frame_len(),
            last: Some(header.log_id),
            next: Some(header.log_id.index.next()),
            chain,
        }
    }

    /// Places `record`, which follows the entry `prev`, and returns the offset of its frame.
    ///
    /// `prev` differs from `self.last` when the log was purged past its end. The entry then starts
    /// a new segment, whose header records the gap.
    pub(crate) fn place(
        &mut self,
        geometry: Geometry,
        prev: Option<LogId>,
        record: &Record,
        ops: &mut Vec<Op>,
    ) -> LogOffset {
        let size = geometry.segment_size;
        let body_len = u32::try_from(record.body.len()).expect("bodies are checked on entry");
        let filled = self.end.0 % size;
        let joins = self.last == prev && self.next == Some(record.log_id.index);
        if filled == 0 || !joins || filled + frame_len(body_len) > size {
            self.roll(geometry, prev, record.log_id.index, ops);
        }
        let offset = self.end;
        let header = FrameHeader {
            kind: FrameKind::Entry(record.kind),
            body_len,
            log_id: record.log_id,
            offset,
            stamp: record.stamp,
            body_crc: record.body_crc,
            prev: self.chain,
        };
        let encoded = header.encode();
        *self = self.advance(&header, FrameHeader::chain_of(&encoded));
        assert!(self.end.0 <= offset.0 - offset.0 % size + size, "frame at {offset} fits");
        ops.push(Op::Frame { offset, header: encoded, body: record.body.clone() });
        offset
    }

    fn roll(
        &mut self,
        geometry: Geometry,
        prev: Option<LogId>,
        first_index: LogIndex,
        ops: &mut Vec<Op>,
    ) {
        let size = geometry.segment_size;
        let filled = self.end.0 % size;
        if filled != 0 {
            ops.push(self.pad(size - filled));
        }
        let joins = self.last == prev && self.next.is_none_or(|next| next == first_index);
        let header = SegmentHeader {
            group_id: geometry.group_id,
            base: LogOffset(self.end.0.next_multiple_of(size)),
            segment_size: size,
            first_index,
            prev,
            chain: if joins { self.chain } else { 0 },
        };
        ops.push(Op::Segment(header));
        *self = Self::at_start_of(&header);
    }

    fn pad(&self, len: u64) -> Op {
        let header = (len >= FRAME_HEADER).then(|| {
            FrameHeader {
                kind: FrameKind::Pad,
                body_len: u32::try_from(len - FRAME_HEADER).expect("segments are below 4 GiB"),
                log_id: LogId::default(),
                offset: self.end,
                stamp: 0,
                body_crc: 0,
                prev: self.chain,
            }
            .encode()
        });
        Op::Pad { offset: self.end, len, header }
    }
}

/// Bytes that an append writes for one operation.
pub(crate) fn op_len(op: &Op) -> u64 {
    match op {
        Op::Segment(_) => 0,
        Op::Pad { len, .. } => *len,
        Op::Frame { body, .. } => (HEADER_LEN + body.len() + padding(body.len())) as u64,
    }
}
