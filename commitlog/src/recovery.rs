//! Finds the end of the log after any kind of shutdown.
//!
//! A torn tail was never acknowledged and is truncated. Corruption in synced data is an error,
//! never the end of the log. Three things tell them apart: the synced mark; later segments, which
//! are created only after their predecessor is synced; and valid frames too far past the corruption
//! to belong to the same unsynced write.

use std::sync::Arc;

use crate::bug::Bug;
use crate::cursor::{Cursor, ScanError, corrupt};
use crate::disk::DiskFile;
use crate::error::{Check, Error};
use crate::frame::{FRAME_MAGIC, FrameHeader, HEADER_LEN, Mismatch, u32_at};
use crate::header::segment_name;
use crate::layout::FRAME_ALIGN;
use crate::position::{LogIndex, LogOffset};
use crate::segment::Segment;
use crate::tail::Tail;

/// Chunk size when searching for frames after a corrupt location.
const SEARCH_CHUNK: u64 = 1 << 20;

/// The inputs of a scan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanContext {
    /// The log is durable below this.
    pub(crate) synced: LogOffset,
    /// Maximum distance that unsynced frames can extend past a torn write.
    pub(crate) torn_reach: u64,
    /// Distance beyond `torn_reach` to search for valid frames. Frames are contiguous, so it only
    /// needs to exceed the longest frame.
    pub(crate) search: u64,
    /// Nothing was written past the synced mark.
    pub(crate) closed: bool,
    /// The log may be truncated at corruption anywhere in its last segment.
    pub(crate) cut_damage: bool,
}

/// Scans a segment from its start, verifies and indexes every frame, and returns its tail.
///
/// `is_last` means that no segment follows, so this one may end anywhere.
///
/// # Errors
/// `Corrupt`, or `Io` if a read fails.
pub(crate) fn scan(
    segment: &Segment,
    file: &Arc<dyn DiskFile>,
    is_last: bool,
    context: ScanContext,
) -> Result<Tail, Error> {
    let base = segment.base();
    let mut tail = Tail::at_start_of(&segment.header);
    let mut cursor = Cursor::reading(file.clone(), base, tail.end, segment.limit());
    loop {
        let at = cursor.at();
        let step = cursor.next().and_then(|entry| {
            let Some(entry) = entry else { return Ok(None) };
            follows(&tail, &entry.header).map_err(ScanError::Corrupt)?;
            entry.check().map_err(ScanError::Corrupt)?;
            Ok(Some(entry))
        });
        match step {
            Ok(Some(entry)) => {
                segment.record_offset(entry.header.log_id.index, at);
                tail = tail.advance(&entry.header, entry.chain);
            }
            Ok(None) => return check_end(tail, segment, is_last, context),
            Err(ScanError::Io(source)) => {
                return Err(Error::io("read", &segment_name(base), source));
            }
            Err(ScanError::Corrupt(mismatch)) => {
                let corruption = corrupt(base, at, mismatch);
                if is_last && (context.cut_damage || Bug::B21.is_injected()) {
                    return Ok(tail);
                }
                if !is_last || at < context.synced {
                    return Err(corruption);
                }
                if !context.closed && has_later_frame(file, segment, &tail, at, context)? {
                    return Err(corruption);
                }
                return Ok(tail);
            }
        }
    }
}

/// Checks that `header` continues the log at `tail`.
fn follows(tail: &Tail, header: &FrameHeader) -> Result<(), Mismatch> {
    if header.prev != tail.chain {
        return Err(Mismatch::new(Check::Chain, tail.chain, header.prev));
    }
    let expected = tail.next.unwrap_or_default();
    let found = header.log_id.index;
    if found != expected {
        return Err(Mismatch::new(Check::Index, expected.0, found.0));
    }
    let floor = tail.last.map_or(0, |last| last.term.0);
    if header.log_id.term.0 < floor {
        return Err(Mismatch::new(Check::Term, floor, header.log_id.term.0));
    }
    Ok(())
}

/// Checks a segment that ended with padding or had no room for another frame.
fn check_end(
    tail: Tail,
    segment: &Segment,
    is_last: bool,
    context: ScanContext,
) -> Result<Tail, Error> {
    if is_last && context.cut_damage {
        return Ok(tail);
    }
    if is_last && context.synced > segment.limit() {
        return Err(Error::Missing { file: segment_name(segment.limit()) });
    }
    if is_last && tail.end < context.synced {
        let mismatch = Mismatch::new(Check::SyncedMark, context.synced.0, tail.end.0);
        return Err(corrupt(segment.base(), tail.end, mismatch));
    }
    Ok(tail)
}

/// Whether a valid frame exists further past `at` than one unsynced write can reach.
fn has_later_frame(
    file: &Arc<dyn DiskFile>,
    segment: &Segment,
    tail: &Tail,
    at: LogOffset,
    context: ScanContext,
) -> Result<bool, Error> {
    let base = segment.base();
    let failed = |source| Error::io("read", &segment_name(base), source);
    let mut from = at + context.torn_reach.max(FRAME_ALIGN).next_multiple_of(FRAME_ALIGN);
    let next = tail.next.unwrap_or_default();
    let until = segment.limit().min(from + context.search);
    while from < until {
        let len = SEARCH_CHUNK.min(until - from);
        let mut buf = vec![0; crate::cursor::size(len)];
        file.read_at(&mut buf, from - base).map_err(failed)?;
        for (i, word) in buf.chunks_exact(crate::cursor::size(FRAME_ALIGN)).enumerate() {
            let here = from + i as u64 * FRAME_ALIGN;
            if u32_at(word, 0) == FRAME_MAGIC
                && is_valid_header(file, base, here, next).map_err(failed)?
            {
                return Ok(true);
            }
        }
        from = from + len;
    }
    Ok(false)
}

/// Whether `here` holds a valid header written for that offset, with an index of at least `next`.
fn is_valid_header(
    file: &Arc<dyn DiskFile>,
    base: LogOffset,
    here: LogOffset,
    next: LogIndex,
) -> std::io::Result<bool> {
    let mut raw = [0; HEADER_LEN];
    match file.read_at(&mut raw, here - base) {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Ok(false),
        Err(error) => return Err(error),
    }
    Ok(FrameHeader::decode(&raw)
        .is_ok_and(|header| header.offset == here && header.log_id.index >= next))
}
