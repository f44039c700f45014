//! Truncates the log's tail when it conflicts with a new leader's log.
//!
//! The truncation is recorded in the hard state before any file changes, and cleared once it is
//! durable. After a crash the next start completes it, so a partial truncation is never visible.

use crate::error::Error;
use crate::hard_state::{HardState, PendingTruncation};
use crate::header::segment_name;
use crate::layout::SEGMENT_HEADER;
use crate::lookup::{Lookup, find};
use crate::position::{LogId, LogOffset};
use crate::spares::{Active, write_zeros};
use crate::tail::Tail;
use crate::writer::Writer;

impl Writer {
    /// Removes every entry after `after`. Durable on return.
    pub(crate) fn truncate(&mut self, after: Option<LogId>) -> Result<(), Error> {
        if self.shared.inner().last == after {
            return Ok(());
        }
        let tail = self.tail_after(after)?;
        self.truncate_at(tail)
    }

    /// Removes an empty last segment if its predecessor exists. A crash between creating a segment
    /// and writing its first entry leaves one. The next entry may fit the previous segment, which
    /// is where replicas that never rolled will put it.
    pub(crate) fn remove_empty_segment(&mut self) -> Result<(), Error> {
        let tail = self.shared.inner().tail;
        let is_empty = tail.end.0 % self.shared.config.segment_size == SEGMENT_HEADER;
        if !is_empty || tail.last.is_none() {
            return Ok(());
        }
        let before = self.tail_after(tail.last)?;
        if before == tail { Ok(()) } else { self.truncate_at(before) }
    }

    /// Makes `tail` the end of the log. Durable on return.
    fn truncate_at(&mut self, tail: Tail) -> Result<(), Error> {
        // 1. Record the truncation before any file changes, so that the next start completes it
        // after a crash. The synced mark moves back with it, because recovery takes a log that
        // ends below the mark to have lost data.
        let dirty_end = self.shared.inner().written;
        let current = self.current_hard_state();
        let synced = current.synced.min(tail.end);
        let truncation = Some(PendingTruncation { at: tail.end, dirty_end });
        self.hard.save(HardState { synced, truncation, ..current })?;

        // 2. Hide the entries from readers before their bytes change.
        let detached = self.detach_after(tail);

        // 3. Remove the later segments, and zero the rest of the last one. The truncated frames
        // have valid checksums, so recovery would otherwise take them for entries.
        self.remove_segments(&detached)?;
        self.zero_after(tail, dirty_end)?;

        // 4. Clear the record before anything is appended, or the next start would truncate the
        // new entries too.
        self.hard.save(HardState { truncation: None, ..self.hard.state() })?;

        // Step 3 synced the last segment, so the whole remaining log is durable.
        let mut inner = self.shared.inner();
        inner.synced = tail.end;
        inner.assert_marks();
        Ok(())
    }

    /// The tail of a log that ends with the entry `after`.
    fn tail_after(&self, after: Option<LogId>) -> Result<Tail, Error> {
        let Some(wanted) = after else { return Ok(Tail::EMPTY) };
        let (segment, successor, written) = {
            let inner = self.shared.inner();
            let segment = inner.segment_of(wanted.index).map(|(segment, _)| segment);
            // This segment starts right after the entry, which may be purged or never have been
            // here.
            let successor = inner.segments.values().find(|s| s.header.prev == after).cloned();
            (segment, successor, inner.written)
        };
        let found = match &segment {
            Some(segment) => find(segment, wanted, written)?,
            None => Lookup::Absent,
        };
        match (found, successor) {
            (Lookup::Match(tail), _) => Ok(tail),
            (Lookup::Absent, Some(successor)) => Ok(Tail::at_start_of(&successor.header)),
            (Lookup::Absent, None) => Err(Error::UnknownEntry { wanted, found: None }),
            (Lookup::Conflict(other), _) => Err(Error::UnknownEntry { wanted, found: Some(other) }),
        }
    }

    /// Ends the log at `tail` for readers, before any bytes are removed. Returns the bases of the
    /// segments entirely after it, oldest first.
    fn detach_after(&self, tail: Tail) -> Vec<u64> {
        let mut inner = self.shared.inner();
        inner.generation += 1;
        inner.cache.truncate(tail.end);
        inner.last = tail.last.max(inner.purged);
        inner.tail = tail;
        inner.written = tail.end;
        inner.synced = inner.synced.min(tail.end);
        // A tail within a segment always lies past that segment's header.
        let detached = inner.segments.split_off(&tail.end.0);
        if let Some((_, segment)) = inner.segments.range(..=tail.end.0).next_back() {
            segment.truncate(tail.end);
        }
        inner.assert_marks();
        detached.into_keys().collect()
    }

    /// Removes the newest first, so the remaining segments never have a gap.
    fn remove_segments(&mut self, detached: &[u64]) -> Result<(), Error> {
        for &base in detached.iter().rev() {
            self.remove_file(LogOffset(base))?;
            self.active = None;
        }
        let newest = self.shared.inner().segments.values().next_back().cloned();
        if let Some(segment) = newest.filter(|_| self.active.is_none()) {
            let name = segment_name(segment.base());
            let file = self.shared.disk.open(&name).map_err(|e| Error::io("open", &name, e))?;
            segment.set_file(Some(file.clone()));
            self.active = Some(Active { base: segment.base(), file, recycled: true });
        }
        Ok(())
    }

    fn zero_after(&self, tail: Tail, dirty_end: LogOffset) -> Result<(), Error> {
        let Some(active) = &self.active else { return Ok(()) };
        let io = |action| move |e| Error::io(action, &segment_name(active.base), e);
        let limit = active.base + self.shared.config.segment_size;
        clear(active, tail.end, limit.min(dirty_end)).map_err(io("clear"))?;
        active.file.sync_data().map_err(io("sync"))
    }
}

/// Zeroes the bytes between `from` and `to`.
fn clear(active: &Active, from: LogOffset, to: LogOffset) -> std::io::Result<()> {
    let len = to.0.saturating_sub(from.0);
    write_zeros(&*active.file, from - active.base, len)
}
