//! Iterates over the frames of one segment, reading its file in chunks.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::disk::DiskFile;
use crate::error::{Check, Error};
use crate::frame::{FrameHeader, FrameKind, HEADER_LEN, Mismatch};
use crate::header::segment_name;
use crate::layout::FRAME_HEADER;
use crate::position::LogOffset;

/// Bytes per file read.
const CHUNK: u64 = 256 << 10;
/// A remainder up to this size is read at once, so the start of a large entry is not read twice.
const LAST_CHUNK: u64 = 1 << 20;

/// An entry read from a file. Its header is valid; [`Entry::check`] verifies its body.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) header: FrameHeader,
    /// Checksum of its header, which the next entry carries.
    pub(crate) chain: u32,
    pub(crate) body: Bytes,
}

/// Why a scan stopped before the segment's end.
#[derive(Debug)]
pub(crate) enum ScanError {
    Io(io::Error),
    /// The bytes at the cursor are not a valid frame.
    Corrupt(Mismatch),
}

/// A position in a segment that advances frame by frame.
#[derive(Debug)]
pub(crate) struct Cursor {
    base: LogOffset,
    file: Arc<dyn DiskFile>,
    bytes: Bytes,
    /// Log offset of `bytes[0]`.
    start: LogOffset,
    at: LogOffset,
    /// Upper bound for the end of a frame.
    end: LogOffset,
}

impl Cursor {
    /// Creates a cursor over a segment file.
    pub(crate) fn reading(
        file: Arc<dyn DiskFile>,
        base: LogOffset,
        at: LogOffset,
        end: LogOffset,
    ) -> Self {
        Self { base, file, bytes: Bytes::new(), start: at, at, end }
    }

    /// Offset of the next frame.
    pub(crate) fn at(&self) -> LogOffset {
        self.at
    }

    /// The next entry; `None` when only padding follows.
    pub(crate) fn next(&mut self) -> Result<Option<Entry>, ScanError> {
        if self.at + FRAME_HEADER > self.end {
            return Ok(None);
        }
        let bytes = self.ahead(FRAME_HEADER)?;
        let raw: [u8; HEADER_LEN] = bytes[..].try_into().expect("as long as asked for");
        let header = FrameHeader::decode(&raw).map_err(ScanError::Corrupt)?;
        if header.offset != self.at {
            let mismatch = Mismatch::new(Check::Offset, self.at.0, header.offset.0);
            return Err(ScanError::Corrupt(mismatch));
        }
        let room = self.end - self.at;
        if header.frame_len() > room {
            return Err(ScanError::Corrupt(Mismatch::new(Check::Length, room, header.frame_len())));
        }
        if header.kind == FrameKind::Pad {
            return Ok(None);
        }
        let with_body = FRAME_HEADER + u64::from(header.body_len);
        let body = self.ahead(with_body)?.slice(HEADER_LEN..);
        self.at = self.at + header.frame_len();
        Ok(Some(Entry { header, chain: FrameHeader::chain_of(&raw), body }))
    }

    /// Like [`Self::next`], with every [`ScanError`] converted to an [`Error`].
    pub(crate) fn next_checked(&mut self) -> Result<Option<Entry>, Error> {
        let at = self.at;
        self.next().map_err(|error| self.error(at, error))
    }

    /// Converts a scan error in a range that must be intact.
    pub(crate) fn error(&self, at: LogOffset, error: ScanError) -> Error {
        match error {
            ScanError::Io(source) => Error::io("read", &segment_name(self.base), source),
            ScanError::Corrupt(m) => corrupt(self.base, at, m),
        }
    }

    /// The next `len` bytes, without advancing.
    fn ahead(&mut self, len: u64) -> Result<Bytes, ScanError> {
        let have = (self.start + self.bytes.len() as u64).0.saturating_sub(self.at.0);
        if have < len {
            self.refill(len)?;
        }
        let from = size(self.at - self.start);
        Ok(self.bytes.slice(from..from + size(len)))
    }

    fn refill(&mut self, len: u64) -> Result<(), ScanError> {
        let left = self.end - self.at;
        let len = if left <= LAST_CHUNK { left } else { len.max(CHUNK).min(left) };
        let mut buf = vec![0; size(len)];
        self.file.read_at(&mut buf, self.at - self.base).map_err(ScanError::Io)?;
        self.bytes = buf.into();
        self.start = self.at;
        Ok(())
    }
}

impl Entry {
    pub(crate) fn check(&self) -> Result<(), Mismatch> {
        self.header.check_body(&self.body)
    }
}

pub(crate) fn corrupt(segment: LogOffset, offset: LogOffset, m: Mismatch) -> Error {
    Error::Corrupt { segment, offset, check: m.check, expected: m.expected, found: m.found }
}

/// Converts a length within one segment.
pub(crate) fn size(len: u64) -> usize {
    usize::try_from(len).expect("segments fit the address space")
}
