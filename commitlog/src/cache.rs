//! In-memory cache of the log's tail.
//!
//! Invariants: frames are in log order, and every frame that is not written yet is cached.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::frame::frame_len;
use crate::layout::FRAME_HEADER;
use crate::position::{LogIndex, LogOffset};
use crate::record::Frame;

/// Approximate memory per frame, excluding its body: its slot, and the rest of the buffer that the
/// body arrived in.
const OVERHEAD: u64 = 320;
/// Frames whose stamp is this many ms behind the newest are evicted, or the cache of a quiet log
/// would grow for weeks.
const MAX_AGE_MS: u64 = 5 * 60 * 1000;

#[derive(Debug)]
pub(crate) struct TailCache {
    frames: VecDeque<Frame>,
    bytes: u64,
    limit: u64,
}

fn start_of(frame: &Frame) -> LogOffset {
    LogOffset(frame.position.0 - FRAME_HEADER)
}

fn end_of(frame: &Frame) -> LogOffset {
    let body_len = u32::try_from(frame.record.body.len()).expect("bodies are checked on entry");
    start_of(frame) + frame_len(body_len)
}

fn cost(frame: &Frame) -> u64 {
    frame.record.body.len() as u64 + OVERHEAD
}

impl TailCache {
    pub(crate) fn new(limit: u64) -> Self {
        Self { frames: VecDeque::new(), bytes: 0, limit }
    }

    pub(crate) fn push(&mut self, frame: Frame) {
        self.bytes += cost(&frame);
        self.frames.push_back(frame);
    }

    /// Evicts the oldest frames until the limits are met. Unwritten frames are never evicted.
    pub(crate) fn evict(&mut self, written: LogOffset) {
        let newest = self.frames.back().map_or(0, |frame| frame.record.stamp);
        let is_old = |frame: &Frame| newest.saturating_sub(frame.record.stamp) > MAX_AGE_MS;
        while let Some(frame) = self.frames.pop_front_if(|frame| {
            end_of(frame) <= written && (self.bytes > self.limit || is_old(frame))
        }) {
            self.bytes -= cost(&frame);
        }
    }

    /// Drops everything at or after `end`.
    pub(crate) fn truncate(&mut self, end: LogOffset) {
        while let Some(frame) = self.frames.pop_back_if(|frame| start_of(frame) >= end) {
            self.bytes -= cost(&frame);
        }
    }

    /// Frames from `index` on; `None` if that frame is not cached.
    pub(crate) fn starting_at(&self, index: LogIndex) -> Option<impl Iterator<Item = &Frame>> {
        let at = self.frames.partition_point(|frame| frame.record.log_id.index < index);
        let found = self.frames.get(at).is_some_and(|frame| frame.record.log_id.index == index);
        found.then(|| self.frames.range(at..))
    }

    /// A slice of a body; `None` if it is not cached.
    pub(crate) fn slice(&self, offset: LogOffset, len: u64) -> Option<Bytes> {
        if offset < self.frames.front()?.position {
            return None;
        }
        let upper = self.frames.partition_point(|frame| frame.position <= offset);
        let frame = self.frames.get(upper.checked_sub(1)?)?;
        let from = usize::try_from(offset - frame.position).ok()?;
        let to = from.checked_add(usize::try_from(len).ok()?)?;
        (to <= frame.record.body.len()).then(|| frame.record.body.slice(from..to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::position::LogId;
    use crate::record::{Kind, Record};

    #[test]
    fn old_frames_are_evicted_once_they_are_written() {
        let mut cache = TailCache::new(u64::MAX);
        for (index, stamp) in [(0, 0), (1, 1), (2, MAX_AGE_MS + 1)] {
            let record = Record::new(LogId::new(1, index), Kind::Blank, stamp, Bytes::new());
            cache.push(Frame { record, position: LogOffset(1000 * (index + 1)) });
        }
        let mut cached_after = |written| {
            cache.evict(LogOffset(written));
            [0, 1, 2].map(|index| cache.starting_at(LogIndex(index)).is_some())
        };
        assert_eq!(cached_after(0), [true, true, true]);
        assert_eq!(cached_after(9000), [false, true, true]);
    }
}
