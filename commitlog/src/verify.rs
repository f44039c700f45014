//! Verifies a segment file: its header, every frame, and where it ends.

use std::sync::Arc;

use crate::cursor::corrupt;
use crate::disk::Disk;
use crate::error::{Check, Error};
use crate::frame::Mismatch;
use crate::header::{SEGMENT_HEADER_LEN, SegmentHeader, segment_name};
use crate::identity::GroupId;
use crate::layout::SEGMENT_HEADER;
use crate::position::{LogId, LogOffset};
use crate::recovery::{ScanContext, scan};
use crate::segment::Segment;
use crate::tail::Tail;

/// The valid part of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    pub base: LogOffset,
    /// Bytes from the start of the file, header included. The entire file, except for the last
    /// segment.
    pub len: u64,
    /// The last entry in that range.
    pub last: LogId,
}

/// The checksum chain at both ends of a segment, which links it to its neighbours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentLinks {
    /// The entry before the first one, and its checksum as the first one carries it.
    pub before: (Option<LogId>, u32),
    /// The last entry, and its checksum.
    pub after: (Option<LogId>, u32),
}

/// Verifies every frame and body of the segment file that `extent` describes, and that no frame
/// follows `extent.len`.
///
/// # Errors
/// `Corrupt`, `ForeignGroup`, `SegmentSize`, `NewerVersion`, `Io`.
pub fn check_segment(
    disk: &Arc<dyn Disk>,
    group: GroupId,
    segment_size: u64,
    extent: Extent,
) -> Result<SegmentLinks, Error> {
    let name = segment_name(extent.base);
    let found = verify_segment(disk, &name, group, segment_size, extent)?;
    let header = found.segment.header;
    Ok(SegmentLinks {
        before: (header.prev, header.chain),
        after: (found.tail.last, found.tail.chain),
    })
}

/// A verified segment and its tail.
pub(crate) struct VerifiedSegment {
    pub(crate) segment: Segment,
    pub(crate) tail: Tail,
}

pub(crate) fn verify_segment(
    disk: &Arc<dyn Disk>,
    name: &str,
    group: GroupId,
    segment_size: u64,
    extent: Extent,
) -> Result<VerifiedSegment, Error> {
    let base = extent.base;
    let header: SegmentHeader = segment_header(segment_size, &**disk, name, base, Some(group))?;
    let segment = Segment::growing(disk.clone(), header, false);
    let file = disk.open(name).map_err(|e| Error::io("open", name, e))?;
    let end = base + extent.len;
    let complete = extent.len == segment_size;
    // Everything up to the extent's end was synced on the source replica.
    let context =
        ScanContext { synced: end, torn_reach: 0, search: 0, closed: true, cut_damage: false };
    let tail = scan(&segment, &file, !complete, context)?;
    if !complete && tail.end != end {
        let mismatch = Mismatch::new(Check::SyncedMark, end.0, tail.end.0);
        return Err(corrupt(base, tail.end, mismatch));
    }
    if tail.last != Some(extent.last) {
        let found = tail.last.map_or(0, |last| last.index.0);
        let mismatch = Mismatch::new(Check::Index, extent.last.index.0, found);
        return Err(corrupt(base, tail.end, mismatch));
    }
    Ok(VerifiedSegment { segment, tail })
}

/// Reads the header of the segment `base` from the file `name`, which must have its full size.
pub(crate) fn segment_header(
    segment_size: u64,
    disk: &dyn Disk,
    name: &str,
    base: LogOffset,
    group_id: Option<GroupId>,
) -> Result<SegmentHeader, Error> {
    let io = |action| move |source| Error::io(action, name, source);
    let file = disk.open(name).map_err(io("open"))?;
    let len = file.size().map_err(io("read"))?;
    if len < SEGMENT_HEADER {
        let mismatch = Mismatch::new(Check::Length, segment_size, len);
        return Err(corrupt(base, base, mismatch));
    }
    let mut bytes = vec![0; SEGMENT_HEADER_LEN];
    file.read_at(&mut bytes, 0).map_err(io("read"))?;
    let header = SegmentHeader::decode(&bytes, base)?;
    if let Some(expected) = group_id.filter(|&expected| expected != header.group_id) {
        return Err(Error::ForeignGroup { expected, found: header.group_id });
    }
    if header.segment_size != segment_size {
        let expected = segment_size;
        let found = header.segment_size;
        return Err(Error::SegmentSize { expected, found });
    }
    if len != segment_size {
        return Err(corrupt(base, base, Mismatch::new(Check::Length, segment_size, len)));
    }
    Ok(header)
}
