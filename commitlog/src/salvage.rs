//! Salvages a copy of a log whose corrupt entries a snapshot covers.
//!
//! Each hole is filled with placeholder frames, one for each lost entry. The last one gets the
//! checksum that the next intact frame carries, so no byte outside the hole changes. A placeholder
//! is not a valid batch: purge the log up to the snapshot, so that none is applied or replicated.

use std::ops::Range;

use crate::chunk::EntryInfo;
use crate::cursor::{corrupt, size};
use crate::error::{Check, Error};
use crate::frame::{FrameHeader, FrameKind, HEADER_LEN, Mismatch};
use crate::header::SegmentHeader;
use crate::identity::GroupId;
use crate::layout::{FRAME_ALIGN, FRAME_HEADER, SEGMENT_HEADER};
use crate::position::{LogId, LogIndex, LogOffset, Term};
use crate::record::Kind;

/// Bytes to write into a hole.
#[derive(Debug)]
pub struct Patch {
    pub offset: LogOffset,
    pub header: Vec<u8>,
    /// The number of zeros after the header.
    pub zeros: u64,
}

/// The result of a [`Salvage`].
#[derive(Debug, Default)]
pub struct Salvaged {
    pub patches: Vec<Patch>,
    /// The holes that held entries.
    pub lost: Vec<Range<LogOffset>>,
    /// The last entry of each segment, up to the snapshot's.
    pub last_entries: Vec<EntryInfo>,
}

/// A point between two frames.
#[derive(Clone, Copy, Debug)]
struct Link {
    offset: u64,
    next_index: u64,
    /// Of the entry before it.
    term: Term,
    chain: u32,
}

/// Finds the intact frames in consecutive chunks, and fills the holes between them.
#[derive(Debug)]
pub struct Salvage {
    segment_size: u64,
    /// The start of the log, or the end of the last gap.
    start: u64,
    /// The tail before the last gap.
    before_gap: Option<Link>,
    /// The last entry of the snapshot.
    limit: EntryInfo,
    /// After the last intact frame or segment header.
    tail: Option<Link>,
    result: Salvaged,
}

impl Salvage {
    /// For a log that has `range` up to the end of the snapshot's last entry. The headers of lost
    /// segments get no group: see [`set_group`](crate::set_group).
    #[must_use]
    pub fn new(segment_size: u64, range: Range<LogOffset>, last: LogId, stamp: u64) -> Self {
        let limit = EntryInfo { log_id: last, stamp, body_crc: 0, end: range.end };
        let start = range.start.0;
        let result = Salvaged::default();
        Self { segment_size, start, before_gap: None, limit, tail: None, result }
    }

    /// Scans the next chunk, which may be corrupt or truncated. Missing chunks are left out.
    ///
    /// # Errors
    /// `Corrupt` if the intact frames contradict each other.
    pub fn scan(&mut self, start: LogOffset, bytes: &[u8]) -> Result<(), Error> {
        let mut at = 0;
        while at < bytes.len() && !self.is_complete() {
            at += size(self.scan_one(start.0 + at as u64, &bytes[at..])?);
        }
        Ok(())
    }

    /// Ends the log before a gap, and continues after it.
    ///
    /// # Errors
    /// As [`Self::scan`].
    pub fn skip(&mut self, gap: &Range<LogOffset>) -> Result<(), Error> {
        // No frame tells how many entries a hole before the gap had. It gets as few placeholders as
        // possible, so that their indexes stay below those after the gap.
        let from = self.tail.map_or(self.start, |tail| tail.offset);
        let spans = Span::split(from..gap.start.0, self.segment_size);
        let needed: u64 = spans.iter().map(|span| span.needed).sum();
        let has_room = spans.iter().any(|span| span.capacity() > 0);

        let known = self.tail.or(self.before_gap);
        let first_index = known.map_or(u64::from(from > 0), |link| link.next_index);
        let next_index = first_index + needed.max(has_room.into());
        let term = known.map_or(Term(0), |link| link.term);
        let end = Link { offset: gap.start.0, next_index, term, chain: 0 };
        self.fill(end)?;

        self.start = gap.end.0;
        self.before_gap = Some(end);
        self.tail = None;
        Ok(())
    }

    /// # Errors
    /// As [`Self::scan`].
    pub fn finish(mut self) -> Result<Salvaged, Error> {
        if !self.is_complete() {
            let EntryInfo { log_id: LogId { term, index }, end, .. } = self.limit;
            self.fill(Link { offset: end.0, next_index: index.0 + 1, term, chain: 0 })?;
        }
        Ok(self.result)
    }

    fn is_complete(&self) -> bool {
        self.tail.is_some_and(|tail| tail.next_index > self.limit.log_id.index.0)
    }

    /// Returns the number of bytes to skip.
    fn scan_one(&mut self, offset: u64, bytes: &[u8]) -> Result<u64, Error> {
        let limit = self.limit.log_id;
        let room = self.segment_size - offset % self.segment_size;
        if room == self.segment_size {
            if let Ok(header) = SegmentHeader::decode(bytes, LogOffset(offset))
                && header.first_index <= limit.index.next()
            {
                let next_index = header.first_index.0;
                let term = header.prev.unwrap_or_default().term;
                let link = Link { offset, next_index, term, chain: header.chain };
                self.fill(link)?;
                self.tail = Some(Link { offset: offset + SEGMENT_HEADER, ..link });
            }
            return Ok(SEGMENT_HEADER);
        }
        let Some(raw) = bytes.first_chunk() else { return Ok(room) };
        let Some(header) = FrameHeader::decode(raw).ok().filter(|header| header.offset.0 == offset)
        else {
            return Ok(FRAME_ALIGN);
        };
        let LogId { term, index } = header.log_id;
        if header.kind == FrameKind::Pad {
            if let Some(tail) = self.tail.as_mut().filter(|tail| tail.offset == offset) {
                tail.offset += room;
            }
            return Ok(room);
        }
        let body = bytes[HEADER_LEN..].get(..size(header.body_len.into()));
        if index <= limit.index.next() && body.is_some_and(|body| header.check_body(body).is_ok()) {
            let term = term.min(limit.term);
            self.fill(Link { offset, next_index: index.0, term, chain: header.prev })?;
            if index <= limit.index {
                self.advance(&header, raw);
            }
        }
        Ok(header.frame_len())
    }

    fn advance(&mut self, header: &FrameHeader, raw: &[u8; HEADER_LEN]) -> Link {
        let FrameHeader { log_id, stamp, body_crc, offset, .. } = *header;
        let end = offset + header.frame_len();
        let base = offset.0 - offset.0 % self.segment_size;
        self.result.last_entries.pop_if(|earlier| earlier.end.0 > base);
        self.result.last_entries.push(EntryInfo { log_id, stamp, body_crc, end });
        let next_index = log_id.index.0 + 1;
        let chain = FrameHeader::chain_of(raw);
        *self.tail.insert(Link { offset: end.0, next_index, term: log_id.term, chain })
    }

    /// Fills the hole between the tail and `to`, if there is one.
    fn fill(&mut self, to: Link) -> Result<(), Error> {
        let start = self.tail.map_or(self.start, |tail| tail.offset);
        let spans = Span::split(start..to.offset, self.segment_size);
        let (mut needed, mut capacity) =
            spans.iter().fold((0, 0), |sum, span| (sum.0 + span.needed, sum.1 + span.capacity()));
        // At the start of a purged log, the number of lost entries is unknown and does not matter.
        let next_index = if start == 0 { 0 } else { to.next_index.saturating_sub(needed) };
        let chain = if needed == 0 { to.chain } else { 0 };
        let mut tail = self.tail.unwrap_or(Link { offset: start, next_index, chain, ..to });
        let count = to.next_index.checked_sub(tail.next_index);
        let Some(mut left) = count.filter(|count| (needed..=capacity).contains(count)) else {
            let base = LogOffset(start - start % self.segment_size);
            let mismatch = Mismatch::new(Check::Index, tail.next_index, to.next_index);
            return Err(corrupt(base, LogOffset(start), mismatch));
        };
        if left > 0 {
            self.result.lost.push(LogOffset(start)..LogOffset(to.offset));
        }
        for span in spans {
            let share = left.saturating_mul(span.capacity()).div_ceil(capacity.max(1));
            needed -= span.needed;
            capacity -= span.capacity();
            let count = share.min(left - needed);
            left -= count;
            tail = self.fill_span(&span, count, tail, to);
        }
        Ok(())
    }

    fn fill_span(&mut self, span: &Span, count: u64, mut tail: Link, to: Link) -> Link {
        if let Some(base) = span.lost_header {
            let header = SegmentHeader {
                group_id: GroupId(0),
                base,
                segment_size: self.segment_size,
                first_index: LogIndex(tail.next_index),
                prev: tail.next_index.checked_sub(1).map(|index| LogId::new(tail.term.0, index)),
                chain: tail.chain,
            };
            self.result.patches.push(Patch { offset: base, header: header.encode(), zeros: 0 });
        }
        tail.offset = span.frames.start;
        // A span without entries is padded.
        for left in (1..=count.max(1).min(span.capacity())).rev() {
            let zeros =
                (span.frames.end - tail.offset) / left / FRAME_ALIGN * FRAME_ALIGN - FRAME_HEADER;
            let header = FrameHeader {
                kind: if count == 0 { FrameKind::Pad } else { FrameKind::Entry(Kind::Batch) },
                body_len: u32::try_from(zeros).expect("segments are below 4 GiB"),
                log_id: LogId::new(to.term.0, tail.next_index),
                offset: LogOffset(tail.offset),
                stamp: self.limit.stamp,
                body_crc: crc32fast::hash(&vec![0; size(zeros)]),
                prev: tail.chain,
            };
            let raw = header.encode_with_checksum(to.chain);
            self.result.patches.push(Patch { offset: header.offset, header: raw.to_vec(), zeros });
            if count > 0 {
                tail = self.advance(&header, &raw);
            }
        }
        tail
    }
}

/// The part of a hole within one segment.
struct Span {
    lost_header: Option<LogOffset>,
    frames: Range<u64>,
    /// The minimum number of entries: padding only follows an entry, and ends a segment.
    needed: u64,
}

impl Span {
    fn split(mut hole: Range<u64>, segment_size: u64) -> Vec<Span> {
        let mut spans = Vec::new();
        while !hole.is_empty() {
            let base = hole.start - hole.start % segment_size;
            let first = base + SEGMENT_HEADER;
            let limit = base + segment_size;
            let frames = hole.start.max(first)..hole.end.min(limit);
            let needed = !frames.is_empty() && (frames.start == first || frames.end < limit);
            let lost_header = (hole.start == base).then_some(LogOffset(base));
            spans.push(Span { lost_header, frames, needed: needed.into() });
            hole.start = limit;
        }
        spans
    }

    fn capacity(&self) -> u64 {
        self.frames.end.saturating_sub(self.frames.start) / FRAME_HEADER
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::tail::{Geometry, Op, Tail};
    use crate::{Disk, Extent, FileDisk, Record, check_segment, segment_name};

    const SEGMENT: u64 = 8192;

    /// A log of several segments and terms, and the range of each frame.
    fn log() -> (Vec<u8>, Vec<Range<u64>>, LogId) {
        let mut tail = Tail::EMPTY;
        let mut ops = Vec::new();
        let mut frames = Vec::new();
        for index in 0..60 {
            let body = vec![7; size(index * 131 % 600)].into();
            let record = Record::new(LogId::new(index / 9, index), Kind::Batch, index, body);
            let geometry = Geometry { group_id: GroupId(0), segment_size: SEGMENT };
            frames.push(tail.place(geometry, tail.last, &record, &mut ops).0..tail.end.0);
        }
        let mut bytes = vec![0; size(tail.end.0.next_multiple_of(SEGMENT))];
        for op in ops {
            let (offset, data) = match op {
                Op::Segment(header) => (header.base, header.encode()),
                Op::Pad { offset, header, .. } => {
                    (offset, header.map(Vec::from).unwrap_or_default())
                }
                Op::Frame { offset, header, body } => (offset, [&header[..], &body].concat()),
            };
            bytes[size(offset.0)..][..data.len()].copy_from_slice(&data);
        }
        (bytes, frames, tail.last.unwrap())
    }

    fn assert_valid(bytes: &[u8], last_entries: &[EntryInfo]) {
        let dir = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(FileDisk::new(dir.path()).unwrap());
        let mut previous = None;
        for entry in last_entries {
            let base = LogOffset((entry.end.0 - 1) / SEGMENT * SEGMENT);
            let file = &bytes[size(base.0)..][..size(SEGMENT)];
            std::fs::write(dir.path().join(segment_name(base)), file).unwrap();
            let len = if Some(entry) == last_entries.last() { entry.end - base } else { SEGMENT };
            let extent = Extent { base, len, last: entry.log_id };
            let links = check_segment(&disk, GroupId(0), SEGMENT, extent).unwrap();
            match previous.replace((base + SEGMENT, links.after)) {
                Some((limit, after)) if limit == base => assert_eq!(after, links.before),
                Some((_, after)) => assert!(after.0 <= links.before.0, "{after:?} {links:?}"),
                None => {}
            }
        }
    }

    #[test]
    fn any_hole_leaves_a_valid_log_with_every_untouched_frame() {
        let (intact, frames, last) = log();
        let end = frames.last().unwrap().end;
        for (start, len) in [(0, 1), (0, 700), (0, 9000), (SEGMENT, 5000), (SEGMENT, 20_000)] {
            for hole in (start..end).step_by(331).map(|at| at..end.min(at + len)) {
                let mut bytes = intact.clone();
                bytes[size(hole.start)..size(hole.end)].iter_mut().for_each(|byte| *byte ^= 1);
                let mut salvage = Salvage::new(SEGMENT, LogOffset(start)..LogOffset(end), last, 9);
                salvage.scan(LogOffset(start), &bytes[size(start)..]).unwrap();
                let Salvaged { patches, lost, last_entries } = salvage.finish().unwrap();
                for Patch { offset, mut header, zeros } in patches {
                    header.resize(header.len() + size(zeros), 0);
                    bytes[size(offset.0)..][..header.len()].copy_from_slice(&header);
                }
                assert_eq!(last_entries.len() as u64, (end - start).div_ceil(SEGMENT));
                assert_eq!(last_entries.last().unwrap().log_id, last);
                assert_valid(&bytes, &last_entries);
                for frame in &frames {
                    let is_lost = lost.iter().any(|range| range.contains(&LogOffset(frame.start)));
                    assert!(!is_lost || frame.start < hole.end && hole.start < frame.end);
                    let checked = size(frame.start)..size(frame.end - FRAME_ALIGN);
                    assert_eq!(is_lost, bytes[checked.clone()] != intact[checked], "{hole:?}");
                }
            }
        }
    }

    #[test]
    fn a_hole_beside_a_gap_is_lost_and_the_gap_is_not() {
        let (intact, frames, last) = log();
        let end = frames.last().unwrap().end;
        let gaps = [SEGMENT..2 * SEGMENT, 4 * SEGMENT..5 * SEGMENT];
        assert!(end > 5 * SEGMENT);
        let is_in_gap = |offset: u64| gaps.iter().any(|gap| gap.contains(&offset));

        for len in [1, 700, 9000, 30_000] {
            for hole in (0..end).step_by(661).map(|at| at..end.min(at + len)) {
                let mut bytes = intact.clone();
                bytes[size(hole.start)..size(hole.end)].iter_mut().for_each(|byte| *byte ^= 1);

                let mut salvage = Salvage::new(SEGMENT, LogOffset(0)..LogOffset(end), last, 9);
                let mut at = 0;
                for gap in &gaps {
                    salvage.scan(LogOffset(at), &bytes[size(at)..size(gap.start)]).unwrap();
                    salvage.skip(&(LogOffset(gap.start)..LogOffset(gap.end))).unwrap();
                    at = gap.end;
                }
                salvage.scan(LogOffset(at), &bytes[size(at)..]).unwrap();
                let Salvaged { patches, lost, last_entries } = salvage.finish().unwrap();

                for Patch { offset, mut header, zeros } in patches {
                    assert!(!is_in_gap(offset.0), "{hole:?}");
                    header.resize(header.len() + size(zeros), 0);
                    bytes[size(offset.0)..][..header.len()].copy_from_slice(&header);
                }
                assert_eq!(last_entries.len() as u64, end.div_ceil(SEGMENT) - 2, "{hole:?}");
                assert_valid(&bytes, &last_entries);
                for frame in frames.iter().filter(|frame| !is_in_gap(frame.start)) {
                    let is_lost = lost.iter().any(|range| range.contains(&LogOffset(frame.start)));
                    assert!(!is_lost || frame.start < hole.end && hole.start < frame.end);
                    let checked = size(frame.start)..size(frame.end - FRAME_ALIGN);
                    assert_eq!(is_lost, bytes[checked.clone()] != intact[checked], "{hole:?}");
                }
            }
        }
    }
}
