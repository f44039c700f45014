//! Chunks: byte ranges of a segment that begin and end between frames, for copies outside the log.

use std::ops::Range;

use bytes::Bytes;

use crate::cursor::{corrupt, size};
use crate::error::{Check, Error};
use crate::frame::{FrameHeader, FrameKind, HEADER_LEN, Mismatch};
use crate::header::{SEGMENT_HEADER_LEN, SegmentHeader};
use crate::layout::{FRAME_ALIGN, FRAME_HEADER};
use crate::position::{LogId, LogIndex, LogOffset};
use crate::reader::{Reader, purged};

/// An entry without its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryInfo {
    pub log_id: LogId,
    pub stamp: u64,
    pub body_crc: u32,
    /// The offset after its frame.
    pub end: LogOffset,
}

/// Verifies consecutive chunks: segment headers, frames, bodies and the checksum chain.
#[derive(Debug)]
pub struct ChunkVerifier {
    segment_size: u64,
    at: LogOffset,
    /// The checksum that the next frame must carry; unknown before the first.
    chain: Option<u32>,
}

impl ChunkVerifier {
    #[must_use]
    pub fn new(segment_size: u64, start: LogOffset) -> Self {
        Self { segment_size, at: start, chain: None }
    }

    /// The end of the bytes verified so far.
    #[must_use]
    pub fn offset(&self) -> LogOffset {
        self.at
    }

    /// Verifies the bytes from [`Self::offset`] on, up to a frame that is cut off, and returns
    /// their entries.
    ///
    /// # Errors
    /// `Corrupt` or `NewerVersion`.
    pub fn verify(&mut self, mut bytes: &[u8]) -> Result<Vec<EntryInfo>, Error> {
        let mut entries = Vec::new();
        while let Some(len) = self.verify_next(bytes, &mut entries)? {
            self.at = self.at + len as u64;
            bytes = &bytes[len..];
        }
        Ok(entries)
    }

    /// The length of the segment header, frame or padding at the start of `bytes`, if it is complete.
    fn verify_next(
        &mut self,
        bytes: &[u8],
        entries: &mut Vec<EntryInfo>,
    ) -> Result<Option<usize>, Error> {
        let at = self.at;
        let filled = self.at.0 % self.segment_size;
        let base = LogOffset(at.0 - filled);
        let room = self.segment_size - filled;
        let failed = |mismatch| corrupt(base, at, mismatch);
        if filled == 0 {
            let Some(header) = bytes.get(..SEGMENT_HEADER_LEN) else { return Ok(None) };
            return SegmentHeader::decode(header, base).map(|_| Some(header.len()));
        }
        let padding = Some(size(room)).filter(|len| *len <= bytes.len());
        if room < FRAME_HEADER {
            return Ok(padding);
        }
        let Some(raw) = bytes.first_chunk() else { return Ok(None) };
        let header = FrameHeader::decode(raw).map_err(failed)?;
        if header.offset != at {
            return Err(failed(Mismatch::new(Check::Offset, at.0, header.offset.0)));
        }
        if header.kind == FrameKind::Pad {
            return Ok(padding);
        }
        if let Some(chain) = self.chain.filter(|chain| *chain != header.prev) {
            return Err(failed(Mismatch::new(Check::Chain, chain, header.prev)));
        }
        let Some(frame) = bytes.get(..size(header.frame_len())) else { return Ok(None) };
        header.check_body(&frame[HEADER_LEN..][..size(header.body_len.into())]).map_err(failed)?;
        self.chain = Some(FrameHeader::chain_of(raw));
        let FrameHeader { log_id, stamp, body_crc, .. } = header;
        entries.push(EntryInfo { log_id, stamp, body_crc, end: at + header.frame_len() });
        Ok(Some(frame.len()))
    }
}

impl Reader {
    /// Describes an entry; `None` if the log ends before it.
    ///
    /// # Errors
    /// As [`Reader::frames`].
    pub fn entry_info(&self, index: LogIndex) -> Result<Option<EntryInfo>, Error> {
        Ok(self.frames(index..index.next(), 0)?.first().map(|frame| EntryInfo {
            log_id: frame.record.log_id,
            stamp: frame.record.stamp,
            body_crc: frame.record.body_crc,
            end: frame.position + (frame.record.body.len() as u64).next_multiple_of(FRAME_ALIGN),
        }))
    }

    /// Reads and verifies the first chunk of a committed range, and returns it with its last entry.
    /// It exceeds `max_bytes` only if its first frame does, and is empty if that is not written yet.
    ///
    /// # Errors
    /// `Purged` if the segment was removed; `Corrupt` or `Io` if it cannot be read.
    pub fn chunk(
        &self,
        range: &Range<LogOffset>,
        max_bytes: u64,
    ) -> Result<(Bytes, Option<EntryInfo>), Error> {
        self.retry_on_change(|| {
            let (segment, written) = {
                let inner = self.shared.inner();
                if range.start >= inner.written {
                    return Ok((Bytes::new(), None));
                }
                let removed = || purged(&inner, |segment| segment.base() > range.start);
                (inner.segment_at(range.start).ok_or_else(removed)?.0, inner.written)
            };
            self.shared.open_segments.touch(&segment);
            let available = range.end.min(written).min(segment.limit()) - range.start;
            let mut len = available.min(max_bytes.max(1));
            loop {
                let bytes = segment.raw(range.start, len)?;
                let mut verifier = ChunkVerifier::new(segment.header.segment_size, range.start);
                let last = verifier.verify(&bytes)?.pop();
                let complete = verifier.offset() - range.start;
                if complete > 0 || len == available {
                    return Ok((bytes.slice(..size(complete)), last));
                }
                len = available.min(2 * len);
            }
        })
    }
}
