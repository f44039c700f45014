//! Reads segments for transfer to another replica: their extents, raw bytes and checksums.

use std::sync::Arc;

use bytes::Bytes;

use crate::cursor::{Cursor, corrupt, size};
use crate::error::{Check, Error};
use crate::frame::Mismatch;
use crate::header::segment_name;
use crate::layout::SEGMENT_HEADER;
use crate::lookup::{Lookup, find};
use crate::position::{LogId, LogOffset};
use crate::reader::Reader;
use crate::segment::Segment;
use crate::verify::Extent;

/// Bytes read at once for a checksum.
const CHUNK: u64 = 1 << 20;

impl Reader {
    /// All segments, the oldest first, up to the entry `upto`.
    ///
    /// # Errors
    /// `UnknownEntry` if the log does not hold `upto`; `Corrupt` or `Io` if it cannot be read.
    pub fn extents(&self, upto: LogId) -> Result<Vec<Extent>, Error> {
        self.retry_on_change(|| {
            let (segments, written) = {
                let inner = self.shared.inner();
                let wanted = |segment: &&Arc<Segment>| segment.header.first_index <= upto.index;
                let with_last = |segment: &Arc<Segment>| (segment.clone(), inner.last_in(segment));
                let segments: Vec<_> =
                    inner.segments.values().filter(wanted).map(with_last).collect();
                (segments, inner.written)
            };
            let unknown = |found| Error::UnknownEntry { wanted: upto, found };
            let Some(((newest, _), older)) = segments.split_last() else {
                return Err(unknown(None));
            };
            let end = match find(newest, upto, written)? {
                Lookup::Match(tail) => tail.end,
                Lookup::Conflict(found) => return Err(unknown(Some(found))),
                Lookup::Absent => return Err(unknown(None)),
            };
            let complete = older.iter().map(|(segment, last)| {
                let last = last.ok_or_else(|| unknown(None))?;
                Ok(Extent { base: segment.base(), len: segment.header.segment_size, last })
            });
            let mut extents = complete.collect::<Result<Vec<_>, Error>>()?;
            extents.push(Extent { base: newest.base(), len: end - newest.base(), last: upto });
            Ok(extents)
        })
    }

    /// Reads `len` unverified bytes at `at` from the file of the segment `base`.
    ///
    /// # Errors
    /// `Missing` if there is no such segment, `Io` if it cannot be read that far.
    pub fn raw(&self, base: LogOffset, at: u64, len: u64) -> Result<Bytes, Error> {
        self.retry_on_change(|| {
            let found = self.shared.inner().segments.get(&base.0).cloned();
            let segment = found.ok_or_else(|| Error::Missing { file: segment_name(base) })?;
            self.shared.open_segments.touch(&segment);
            segment.raw(base + at, len)
        })
    }
}

impl Reader {
    /// Verifies every frame and body of `extent`, and returns the CRC-32 of its bytes from the
    /// start of the file. Reads the file twice; the caller must hold a [`Pin`](crate::Pin) to
    /// prevent its removal.
    ///
    /// # Errors
    /// `Missing` if there is no such segment, `Corrupt` or `Io` if it cannot be read.
    pub fn checksum(&self, extent: Extent) -> Result<u32, Error> {
        let base = extent.base;
        let name = segment_name(extent.base);
        let found = self.shared.inner().segments.get(&base.0).cloned();
        let segment = found.ok_or_else(|| Error::Missing { file: name.clone() })?;
        let io = |action| {
            let name = name.clone();
            move |source| Error::io(action, &name, source)
        };
        let file = self.shared.disk.open(&name).map_err(io("open"))?;
        let first = base + SEGMENT_HEADER;
        let mut cursor = Cursor::reading(file.clone(), base, first, base + extent.len);
        let mut before = (segment.header.prev, segment.header.chain);
        loop {
            let at = cursor.at();
            let Some(entry) = cursor.next_checked()? else { break };
            entry.check().map_err(|mismatch| corrupt(base, at, mismatch))?;
            if entry.header.prev != before.1 {
                let mismatch = Mismatch::new(Check::Chain, before.1, entry.header.prev);
                return Err(corrupt(base, at, mismatch));
            }
            before = (Some(entry.header.log_id), entry.chain);
        }
        if before.0 != Some(extent.last) {
            let found = before.0.map_or(0, |last| last.index.0);
            let mismatch = Mismatch::new(Check::Index, extent.last.index.0, found);
            return Err(corrupt(base, cursor.at(), mismatch));
        }
        let mut hasher = crc32fast::Hasher::new();
        let mut buf = vec![0; size(extent.len.min(CHUNK))];
        let mut at = 0;
        while at < extent.len {
            let part = &mut buf[..size((extent.len - at).min(CHUNK))];
            file.read_at(part, at).map_err(io("read"))?;
            hasher.update(part);
            at += part.len() as u64;
        }
        Ok(hasher.finalize())
    }
}
