//! The fixed sizes of a segment file. See `docs/protocol/log-format.md`.

use crate::position::LogOffset;

/// Size of a segment header in bytes. Log offsets include it.
pub const SEGMENT_HEADER: u64 = 4096;

/// Bytes of a frame header.
pub const FRAME_HEADER: u64 = 64;

/// Frames start at multiples of this.
pub(crate) const FRAME_ALIGN: u64 = 8;

/// Offset of the first frame in the segment `base`.
pub(crate) fn first_frame(base: LogOffset) -> LogOffset {
    base + SEGMENT_HEADER
}
