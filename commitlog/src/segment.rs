//! The read side of one segment: its header, a sparse index, and its file or map.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use crate::bug::Bug;
use crate::cursor::{Cursor, corrupt, size};
use crate::disk::{Disk, DiskFile};
use crate::error::{Check, Error};
use crate::frame::Mismatch;
use crate::header::{SegmentHeader, segment_name};
use crate::layout::SEGMENT_HEADER;
use crate::position::{LogIndex, LogOffset};

/// Approximate bytes between entries of the sparse index.
const INDEX_INTERVAL: u64 = 64 << 10;
/// How long verified bytes are returned without being verified again. Recently read data is still
/// in the page cache; later it may have been read from disk again.
const VERIFIED_FOR: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) header: SegmentHeader,
    /// Only files created by this log instance may be recycled. For older files, maps returned by
    /// an earlier instance in this process may still be alive.
    pub(crate) created_here: bool,
    disk: Arc<dyn Disk>,
    file: Mutex<Option<Arc<dyn DiskFile>>>,
    view: Mutex<Option<Bytes>>,
    /// A map was released while a reader may still have held bytes of it.
    map_escaped: AtomicBool,
    index: Mutex<SparseIndex>,
}

/// The offsets of a sample of the segment's entries, in order.
#[derive(Debug, Default)]
struct SparseIndex {
    marks: Vec<Mark>,
    /// Whether it covers all written entries. If not, it is built on first use.
    complete: bool,
}

#[derive(Clone, Copy, Debug)]
struct Mark {
    index: LogIndex,
    offset: LogOffset,
    /// When the bodies up to the next mark were last verified.
    verified: Option<Instant>,
}

impl SparseIndex {
    fn record_offset(&mut self, index: LogIndex, offset: LogOffset) {
        if self.marks.last().is_none_or(|last| offset - last.offset >= INDEX_INTERVAL) {
            self.marks.push(Mark { index, offset, verified: None });
        }
    }
}

impl Segment {
    /// A segment that is being written by this process; the index grows with it.
    pub(crate) fn growing(disk: Arc<dyn Disk>, header: SegmentHeader, created_here: bool) -> Self {
        let index = SparseIndex { marks: Vec::new(), complete: true };
        Self {
            header,
            created_here,
            disk,
            file: Mutex::new(None),
            view: Mutex::new(None),
            map_escaped: AtomicBool::new(false),
            index: Mutex::new(index),
        }
    }

    /// A sealed segment found on disk.
    pub(crate) fn sealed(disk: Arc<dyn Disk>, header: SegmentHeader) -> Self {
        let segment = Self::growing(disk, header, false);
        segment.index().complete = false;
        segment
    }

    pub(crate) fn base(&self) -> LogOffset {
        self.header.base
    }

    /// Where the next segment starts.
    pub(crate) fn limit(&self) -> LogOffset {
        self.header.base + self.header.segment_size
    }

    pub(crate) fn offsets(&self) -> Range<LogOffset> {
        self.base()..self.limit()
    }

    fn index(&self) -> MutexGuard<'_, SparseIndex> {
        self.index.lock()
    }

    /// Records that the frame of entry `index` is at `offset`.
    pub(crate) fn record_offset(&self, index: LogIndex, offset: LogOffset) {
        self.index().record_offset(index, offset);
    }

    /// Drops everything at or after `end`.
    pub(crate) fn truncate(&self, end: LogOffset) {
        self.index().marks.retain(|mark| mark.offset < end);
    }

    /// Shares the writer's file handle with readers, or withdraws it with `None`.
    pub(crate) fn set_file(&self, file: Option<Arc<dyn DiskFile>>) {
        *self.file.lock() = file;
    }

    pub(crate) fn io(&self, action: &'static str, source: io::Error) -> Error {
        Error::io(action, &segment_name(self.base()), source)
    }

    pub(crate) fn file(&self) -> Result<Arc<dyn DiskFile>, Error> {
        let mut file = self.file.lock();
        if let Some(file) = &*file {
            return Ok(file.clone());
        }
        let opened = self.disk.open(&segment_name(self.base())).map_err(|e| self.io("open", e))?;
        *file = Some(opened.clone());
        Ok(opened)
    }

    fn view(&self) -> MutexGuard<'_, Option<Bytes>> {
        self.view.lock()
    }

    /// Maps the segment. Only for immutable segments: sealed, synced and committed.
    fn map(&self) -> Result<Bytes, Error> {
        let view = self.file()?.map().map_err(|e| self.io("map", e))?;
        if view.len() as u64 != self.header.segment_size {
            let mismatch =
                Mismatch::new(Check::Length, self.header.segment_size, view.len() as u64);
            return Err(corrupt(self.base(), self.base(), mismatch));
        }
        Ok(view)
    }

    /// Closes the file and drops the map; the next read opens them again.
    pub(crate) fn release(&self) {
        self.set_file(None);
        let mut view = self.view();
        if view.take().is_some_and(|map| !map.is_unique()) {
            self.map_escaped.store(true, Ordering::Relaxed);
        }
    }

    /// Whether no reader holds bytes of this segment's map.
    pub(crate) fn is_unmapped(&self) -> bool {
        self.view().as_ref().is_none_or(Bytes::is_unique)
            && !self.map_escaped.load(Ordering::Relaxed)
    }

    /// A cursor at or shortly before the entry `index`. `end` bounds the written data.
    pub(crate) fn cursor(&self, index: LogIndex, end: LogOffset) -> Result<Cursor, Error> {
        self.complete_index(end)?;
        self.cursor_at(self.indexed_offset(index), end)
    }

    /// The offset of the last indexed entry at or before `index`.
    pub(crate) fn indexed_offset(&self, index: LogIndex) -> LogOffset {
        let sparse = self.index();
        let upper = sparse.marks.partition_point(|mark| mark.index <= index);
        upper.checked_sub(1).map_or(self.base() + SEGMENT_HEADER, |i| sparse.marks[i].offset)
    }

    fn cursor_at(&self, at: LogOffset, end: LogOffset) -> Result<Cursor, Error> {
        Ok(Cursor::reading(self.file()?, self.base(), at, end))
    }

    /// Builds the index by scanning the frame headers once, if this segment was found on disk.
    fn complete_index(&self, end: LogOffset) -> Result<(), Error> {
        if self.index().complete {
            return Ok(());
        }
        let mut cursor = self.cursor_at(self.base() + SEGMENT_HEADER, end)?;
        let mut built = SparseIndex { marks: Vec::new(), complete: true };
        let mut expected = self.header.first_index;
        loop {
            let at = cursor.at();
            let Some(entry) = cursor.next_checked()? else { break };
            self.check_index(at, expected, entry.header.log_id.index)?;
            built.record_offset(expected, at);
            expected = expected.next();
        }
        *self.index() = built;
        Ok(())
    }

    fn check_index(&self, at: LogOffset, expected: LogIndex, found: LogIndex) -> Result<(), Error> {
        if found == expected {
            return Ok(());
        }
        Err(corrupt(self.base(), at, Mismatch::new(Check::Index, expected.0, found.0)))
    }

    /// Returns a slice of a body from the map, after verifying the surrounding bodies. The
    /// verification reads the file, so an unreadable page is an error here and not a SIGBUS when
    /// the map is accessed.
    pub(crate) fn mapped_slice(&self, offset: LogOffset, len: u64) -> Result<Bytes, Error> {
        self.complete_index(self.limit())?;
        self.verify_around(offset, len, self.limit(), true)?;
        let from = size(offset - self.base());
        let mut view = self.view();
        let map = match &*view {
            Some(map) => map,
            None => view.insert(self.map()?),
        };
        Ok(map.slice(from..from + size(len)))
    }

    /// Verifies the checksums of the bodies around `offset`, unless that was done recently.
    fn verify_around(
        &self,
        offset: LogOffset,
        len: u64,
        written: LogOffset,
        immutable: bool,
    ) -> Result<(), Error> {
        let end = self.limit().min(written);
        let (mark, until, i, complete) = {
            let sparse = self.index();
            let upper = sparse.marks.partition_point(|mark| mark.offset <= offset);
            let Some(i) = upper.checked_sub(1) else {
                return Err(self.outside(offset, len));
            };
            let next = sparse.marks.get(upper).map(|next| next.offset).filter(|&at| at <= end);
            (sparse.marks[i], next.unwrap_or(end), i, immutable || next.is_some())
        };
        if offset + len > until {
            return Err(self.outside(offset, len));
        }
        let just_done = mark.verified.is_some_and(|at| at.elapsed() < VERIFIED_FOR);
        if just_done || Bug::B20.is_injected() {
            return Ok(());
        }
        let mut cursor = self.cursor_at(mark.offset, until)?;
        while cursor.at() < until {
            let at = cursor.at();
            let Some(entry) = cursor.next_checked()? else { break };
            entry.check().map_err(|m| corrupt(self.base(), at, m))?;
        }
        // The last interval of the active segment is still growing, so it is not marked as
        // verified.
        if complete
            && let Some(verified) = self.index().marks.get_mut(i)
            && verified.offset == mark.offset
        {
            verified.verified = Some(Instant::now());
        }
        Ok(())
    }

    /// Marks all data as unverified.
    pub(crate) fn forget_verified(&self) {
        for mark in &mut self.index().marks {
            mark.verified = None;
        }
    }

    fn outside(&self, offset: LogOffset, len: u64) -> Error {
        Error::OutOfRange { offset, len, start: self.base() + SEGMENT_HEADER, end: self.limit() }
    }

    /// Copies a slice of a body from the file, after verifying the surrounding bodies. `written`
    /// bounds the written data.
    pub(crate) fn copied_slice(
        &self,
        offset: LogOffset,
        len: u64,
        written: LogOffset,
    ) -> Result<Bytes, Error> {
        self.complete_index(self.limit().min(written))?;
        self.verify_around(offset, len, written, false)?;
        self.raw(offset, len)
    }

    /// Reads bytes of the file without verification.
    pub(crate) fn raw(&self, offset: LogOffset, len: u64) -> Result<Bytes, Error> {
        let mut buf = vec![0; size(len)];
        self.file()?.read_at(&mut buf, offset - self.base()).map_err(|e| self.io("read", e))?;
        Ok(buf.into())
    }
}
