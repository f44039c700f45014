//! Reads the log: by index for replication, by offset for consumers.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::cursor::corrupt;
use crate::error::{Check, Error};
use crate::frame::{FrameKind, Mismatch};
use crate::gap::Gap;
use crate::layout::{FRAME_HEADER, SEGMENT_HEADER};
use crate::position::{LogIndex, LogOffset};
use crate::record::{Frame, Kind, Record};
use crate::segment::Segment;
use crate::shared::{Inner, Shared, State};
use crate::spans::Spans;

/// Reads the log concurrently with writes. Cheap to clone. Returned data stays valid after the log
/// is truncated, its files are removed, or it is closed.
#[derive(Clone, Debug)]
pub struct Reader {
    pub(crate) shared: Arc<Shared>,
}

/// Where the next frames come from.
enum Source {
    End,
    Memory,
    Disk { segment: Arc<Segment>, written: LogOffset },
}

impl Reader {
    /// The current state of the log.
    #[must_use]
    pub fn state(&self) -> State {
        self.shared.inner().state()
    }

    /// Whether the log has a segment with this base.
    #[must_use]
    pub fn has_segment(&self, base: LogOffset) -> bool {
        self.shared.inner().segments.contains_key(&base.0)
    }

    /// The offsets of the segments that were removed: before the log's start, and in its gaps.
    #[must_use]
    pub fn removed(&self) -> Spans {
        let inner = self.shared.inner();
        let gaps = inner.gaps.values().map(Gap::offsets);
        std::iter::once(LogOffset(0)..inner.state().start).chain(gaps).collect()
    }

    /// Reads consecutive entries from the start of `range`: at least one if it exists, then more
    /// until their bodies total `max_bytes` or a gap follows. Empty only if the log ends before the
    /// range.
    ///
    /// # Errors
    /// `Purged` if the first entry is purged; `Corrupt` or `Io` if it cannot be read.
    pub fn frames(&self, range: Range<LogIndex>, max_bytes: usize) -> Result<Vec<Frame>, Error> {
        self.retry_on_change(|| {
            let next = range.start;
            let end = range.end;
            let mut batch = FrameBatch { frames: Vec::new(), bytes: 0, next, end, max_bytes };
            self.gather(&mut batch)?;
            Ok(batch.frames)
        })
    }

    /// Like [`Self::frames`], without reading the disk; `None` if the first entry is not in memory.
    #[must_use]
    pub fn cached_frames(&self, range: Range<LogIndex>, max_bytes: usize) -> Option<Vec<Frame>> {
        let next = range.start;
        let end = range.end;
        let mut batch = FrameBatch { frames: Vec::new(), bytes: 0, next, end, max_bytes };
        matches!(self.more(&mut batch), Ok(Source::Memory)).then_some(batch.frames)
    }

    /// A lower bound of an entry's offset, without reading the disk; `None` if it was removed. It is
    /// within 64 KiB, or the base of a segment that this process has neither written nor read.
    #[must_use]
    pub fn approximate_offset(&self, index: LogIndex) -> Option<LogOffset> {
        let segment = {
            let inner = self.shared.inner();
            if inner.last.is_none_or(|last| index > last.index) {
                return Some(inner.tail.end);
            }
            if let Some(frame) = inner.cache.starting_at(index).and_then(|mut frames| frames.next())
            {
                return Some(LogOffset(frame.position.0 - FRAME_HEADER));
            }
            inner.segment_of(index)?.0
        };
        Some(segment.indexed_offset(index))
    }

    /// Repeats `read` if the log was truncated, replaced or had segments removed meanwhile, since
    /// the result could mix old and new data or look corrupt. Each retry requires another such
    /// change, and each change waits for the disk.
    pub(crate) fn retry_on_change<T>(
        &self,
        read: impl Fn() -> Result<T, Error>,
    ) -> Result<T, Error> {
        loop {
            let before = self.shared.generation();
            let result = read();
            if self.shared.inner().generation == before {
                return result;
            }
        }
    }

    fn gather(&self, batch: &mut FrameBatch) -> Result<(), Error> {
        while !batch.is_full() {
            match self.more(batch)? {
                Source::End => break,
                Source::Memory => {}
                Source::Disk { segment, written } => {
                    self.shared.open_segments.touch(&segment);
                    let found = batch.frames.len();
                    batch.read(&segment, written)?;
                    if batch.frames.len() == found {
                        return Err(missing_entry(&segment, batch.next, written));
                    }
                }
            }
        }
        Ok(())
    }

    /// Takes frames from the cache, or returns the segment to read next.
    fn more(&self, batch: &mut FrameBatch) -> Result<Source, Error> {
        let inner = self.shared.inner();
        if inner.last.is_none_or(|last| batch.next > last.index) {
            return Ok(Source::End);
        }
        if let Some(frames) = inner.cache.starting_at(batch.next) {
            for frame in frames {
                if batch.is_full() {
                    break;
                }
                batch.push(frame.clone());
            }
            return Ok(Source::Memory);
        }
        match inner.segment_of(batch.next) {
            Some((segment, _)) => Ok(Source::Disk { segment, written: inner.written }),
            None if batch.frames.is_empty() => {
                Err(purged(&inner, |segment| segment.header.first_index > batch.next))
            }
            None => Ok(Source::End),
        }
    }

    /// Reads `len` bytes of a body from `offset`. The read is zero-copy from the cache, or from the
    /// map of a sealed, synced and committed segment. Data from disk is verified against its
    /// checksums before it is returned.
    ///
    /// # Errors
    /// `OutOfRange` if the range is not within a body, `Purged` if its file was removed, `Corrupt`
    /// or `Io` if it cannot be read.
    pub fn bytes(&self, offset: LogOffset, len: u32) -> Result<Bytes, Error> {
        // An empty body at a segment's end would otherwise be looked up in the next segment.
        if len == 0 {
            return Ok(Bytes::new());
        }
        self.retry_on_change(|| self.slice(offset, u64::from(len)))
    }

    fn slice(&self, offset: LogOffset, len: u64) -> Result<Bytes, Error> {
        let ((segment, immutable), written) = {
            let inner = self.shared.inner();
            if let Some(bytes) = inner.cache.slice(offset, len) {
                return Ok(bytes);
            }
            (segment_for(&inner, offset, len)?, inner.written)
        };
        self.shared.open_segments.touch(&segment);
        if immutable {
            return segment.mapped_slice(offset, len);
        }
        segment.copied_slice(offset, len, written)
    }
}

/// The segment that holds `len` written bytes at `offset`, and whether it is immutable.
pub(crate) fn segment_for(
    inner: &Inner,
    offset: LogOffset,
    len: u64,
) -> Result<(Arc<Segment>, bool), Error> {
    let start = inner.segments.values().next().map_or(inner.tail.end, |s| s.base());
    if offset < start || inner.gap_at(offset).is_some() {
        return Err(purged(inner, |segment| segment.base() > offset));
    }
    let Some((segment, immutable)) =
        inner.segment_at(offset).filter(|_| offset + len <= inner.written)
    else {
        return Err(Error::OutOfRange { offset, len, start, end: inner.written });
    };
    let start = segment.base() + SEGMENT_HEADER;
    let end = segment.limit();
    if offset < start || offset + len > end {
        return Err(Error::OutOfRange { offset, len, start, end });
    }
    Ok((segment, immutable))
}

/// The error for a position whose segment was removed. `is_later` selects the segments after it.
pub(crate) fn purged(inner: &Inner, is_later: impl Fn(&Segment) -> bool) -> Error {
    let next = inner.segments.values().find(|segment| is_later(segment));
    let after_purged = inner.purged.map_or(LogIndex(0), |purged| purged.index.next());
    Error::Purged { first: next.map_or(after_purged, |segment| segment.header.first_index) }
}

fn missing_entry(segment: &Segment, expected: LogIndex, at: LogOffset) -> Error {
    corrupt(
        segment.base(),
        at,
        Mismatch::new(Check::Index, expected.0, segment.header.first_index.0),
    )
}

/// The frames collected for one read.
struct FrameBatch {
    frames: Vec<Frame>,
    bytes: usize,
    next: LogIndex,
    end: LogIndex,
    max_bytes: usize,
}

impl FrameBatch {
    fn is_full(&self) -> bool {
        self.next >= self.end || (!self.frames.is_empty() && self.bytes >= self.max_bytes)
    }

    fn push(&mut self, frame: Frame) {
        assert_eq!(frame.record.log_id.index, self.next, "frames follow each other");
        self.bytes += frame.record.body.len();
        self.next = self.next.next();
        self.frames.push(frame);
    }

    /// Reads frames from one segment, up to its end or to `written`.
    fn read(&mut self, segment: &Segment, written: LogOffset) -> Result<(), Error> {
        let end = segment.limit().min(written);
        let mut cursor = segment.cursor(self.next, end)?;
        while !self.is_full() {
            let at = cursor.at();
            let Some(entry) = cursor.next_checked()? else { break };
            if entry.header.log_id.index < self.next {
                continue;
            }
            entry.check().map_err(|mismatch| corrupt(segment.base(), at, mismatch))?;
            let FrameKind::Entry(kind) = entry.header.kind else { break };
            if entry.header.log_id.index != self.next {
                return Err(missing_entry(segment, self.next, at));
            }
            self.push(Frame { record: record(kind, entry), position: at + FRAME_HEADER });
        }
        Ok(())
    }
}

fn record(kind: Kind, entry: crate::cursor::Entry) -> Record {
    Record {
        log_id: entry.header.log_id,
        kind,
        stamp: entry.header.stamp,
        body: entry.body,
        body_crc: entry.header.body_crc,
    }
}
