//! Reads ranges whose checksums the caller knows, without reading the entries around them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::bug::Bug;
use crate::cursor::{corrupt, size};
use crate::error::{Check, Error};
use crate::frame::Mismatch;
use crate::position::LogOffset;
use crate::reader::{Reader, segment_for};
use crate::segment::Segment;

/// Ranges at most this far apart share a system call. It spans the headers between two entries.
const MAX_READ_GAP: u64 = 256;
/// Ranges at most this far apart share a request to the disk.
const MAX_PREFETCH_GAP: u64 = 16 << 10;

/// A part of one entry's body, with its CRC-32.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckedRange {
    offset: LogOffset,
    len: u32,
    crc: u32,
}

impl CheckedRange {
    /// The `len` bytes at `offset`, whose CRC-32 is `crc`.
    #[must_use]
    pub fn new(offset: LogOffset, len: u32, crc: u32) -> Self {
        Self { offset, len, crc }
    }

    fn end(&self) -> LogOffset {
        self.offset + u64::from(self.len)
    }
}

/// Whether a read may wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadMode {
    Blocking,
    /// Reads only the log's cached tail and the page cache.
    CachedOnly,
}

/// One read of a file.
struct FileRead {
    segment: Arc<Segment>,
    span: Range<LogOffset>,
    /// The indexes of the ranges that it covers.
    ranges: Range<usize>,
}

impl FileRead {
    fn len(&self) -> usize {
        size(self.span.end - self.span.start)
    }

    /// Whether `offset` follows within `gap` bytes, in the same file.
    fn is_followed_by(&self, offset: LogOffset, gap: u64) -> bool {
        (self.span.end..=self.span.end + gap).contains(&offset) && offset < self.segment.limit()
    }
}

impl Reader {
    /// Reads ranges in the given order, and verifies those that come from a file. Neighbours share
    /// a system call, and all share one buffer. `None` only with [`ReadMode::CachedOnly`], if the
    /// read might have to wait.
    ///
    /// # Errors
    /// Those of [`Reader::bytes`].
    pub fn ranges(
        &self,
        ranges: &[CheckedRange],
        mode: ReadMode,
    ) -> Result<Option<Vec<Bytes>>, Error> {
        self.retry_on_change(|| {
            let (mut found, reads) = self.plan_reads(ranges)?;
            for of_segment in reads.chunk_by(|a, b| Arc::ptr_eq(&a.segment, &b.segment)) {
                self.shared.open_segments.touch(&of_segment[0].segment);
                let Some(buffer) = read_segment(of_segment, mode)? else { return Ok(None) };
                let mut start = 0;
                for read in of_segment {
                    for index in read.ranges.clone() {
                        let range = &ranges[index];
                        let from = start + size(range.offset - read.span.start);
                        found[index] = buffer.slice(from..from + range.len as usize);
                        verify(&read.segment, range, &found[index])?;
                    }
                    start += read.len();
                }
            }
            Ok(Some(found))
        })
    }

    /// The bytes of the ranges in the cached tail, and the reads that the others need.
    fn plan_reads(&self, ranges: &[CheckedRange]) -> Result<(Vec<Bytes>, Vec<FileRead>), Error> {
        let mut found = vec![Bytes::new(); ranges.len()];
        let mut reads = Vec::<FileRead>::with_capacity(ranges.len());
        let inner = self.shared.inner();
        for (index, range) in ranges.iter().enumerate().filter(|(_, range)| range.len > 0) {
            if let Some(bytes) = inner.cache.slice(range.offset, range.len.into()) {
                found[index] = bytes;
                continue;
            }
            let (segment, _) = segment_for(&inner, range.offset, range.len.into())?;
            if let Some(last) = reads.last_mut()
                && last.ranges.end == index
                && last.is_followed_by(range.offset, MAX_READ_GAP)
            {
                last.span.end = range.end();
                last.ranges.end = index + 1;
            } else {
                let span = range.offset..range.end();
                reads.push(FileRead { segment, span, ranges: index..index + 1 });
            }
        }
        Ok((found, reads))
    }
}

/// Concatenates reads of one segment. At the first that is not cached, all the remaining ones are
/// requested, so that the disk serves them concurrently.
fn read_segment(reads: &[FileRead], mode: ReadMode) -> Result<Option<Bytes>, Error> {
    let segment = &reads[0].segment;
    let file = segment.file()?;
    let mut buffer = vec![0; reads.iter().map(FileRead::len).sum()];
    let mut rest = &mut buffer[..];
    let mut prefetched = false;
    for (index, read) in reads.iter().enumerate() {
        let part = rest.split_off_mut(..read.len()).expect("the buffer holds all reads");
        let position = read.span.start - segment.base();
        if !prefetched {
            if file.read_cached_at(part, position) {
                continue;
            }
            if mode == ReadMode::CachedOnly {
                return Ok(None);
            }
            for near in
                reads[index..].chunk_by(|a, b| a.is_followed_by(b.span.start, MAX_PREFETCH_GAP))
            {
                let start = near[0].span.start;
                let end = near[near.len() - 1].span.end;
                file.prefetch(start - segment.base(), end - start);
            }
            prefetched = true;
        }
        file.read_at(part, position).map_err(|error| segment.io("read", error))?;
    }
    Ok(Some(buffer.into()))
}

fn verify(segment: &Segment, range: &CheckedRange, bytes: &[u8]) -> Result<(), Error> {
    let found = crc32fast::hash(bytes);
    if found == range.crc || Bug::B20.is_injected() {
        return Ok(());
    }
    segment.forget_verified();
    Err(corrupt(segment.base(), range.offset, Mismatch::new(Check::BodyCrc, range.crc, found)))
}
