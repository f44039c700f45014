//! Removes the segments that nothing needs any more.
//!
//! Segments go one at a time, oldest first, and each removal is durable before the next begins. It
//! is recorded beforehand, so recovery can tell it from a lost file. A crash in between leaves the
//! segment a part of the log, and the caller removes it again.

use std::sync::Arc;

use crate::error::Error;
use crate::gap::{self, Gap, MARKER};
use crate::hard_state::HardState;
use crate::header::segment_name;
use crate::job::{Done, Job};
use crate::log::CommitLog;
use crate::position::{LogId, LogIndex, LogOffset};
use crate::segment::Segment;
use crate::shared::Inner;
use crate::spans::Spans;
use crate::writer::Writer;

/// Segments that can be removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removable {
    /// The entry up to which the log must be purged first.
    pub purge: LogId,
    pub segments: Spans,
}

/// The log after the removal of one segment.
struct Removal {
    base: LogOffset,
    /// The base of the oldest segment.
    start: LogOffset,
    /// The gap that has its place; `None` if it was the oldest.
    gap: Option<Gap>,
}

impl CommitLog {
    /// The unpinned segments within `dead` whose successor begins at or before the entry `upto`;
    /// `None` if there are none.
    ///
    /// If `upto` is committed, these segments are final: no truncation reaches their padding.
    #[must_use]
    pub fn removable(&self, dead: &Spans, upto: LogIndex) -> Option<Removable> {
        let inner = self.shared.inner();
        let found: Vec<_> = inner
            .unpinned_within(dead, LogOffset(0))
            .take_while(|(_, successor)| successor.header.first_index <= upto)
            .collect();

        let (_, successor) = found.last()?;
        let segments = found.iter().map(|(segment, _)| segment.offsets()).collect();
        Some(Removable { purge: successor.header.prev?, segments })
    }

    /// Removes the unpinned segments within `dead` that hold only purged entries. If an older
    /// segment stays, the log gets a gap, and the hard state a newer version. Bytes already
    /// returned to readers stay valid.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`. `done` gets `DiskFull` if a gap cannot be recorded, which is not fatal.
    pub fn remove(&self, dead: Spans, done: Done) -> Result<(), Error> {
        self.queue(Job::Remove { dead, done })
    }
}

impl Inner {
    /// The unpinned segments within `dead` from the base `from` on, each with the next segment. The
    /// last segment always stays, because the next entry is placed after its end.
    ///
    /// A pin must not cause the log's first gap, since older releases cannot read such a log.
    fn unpinned_within<'a>(
        &'a self,
        dead: &'a Spans,
        from: LogOffset,
    ) -> impl Iterator<Item = (&'a Arc<Segment>, &'a Arc<Segment>)> {
        let end = dead.iter().next_back().map_or(from, |last| last.end);
        let segments = self.segments.range(from.0..).map(|(_, segment)| segment);
        let pairs = segments.clone().zip(segments.skip(1));
        pairs
            .take_while(move |(segment, _)| segment.limit() <= end)
            .filter(|(segment, _)| dead.covers(&segment.offsets()))
            .take_while(|(segment, _)| !self.gaps.is_empty() || !self.pins.hold(&segment.offsets()))
            .filter(|(segment, _)| !self.pins.hold(&segment.offsets()))
    }

    /// The removal of the oldest segment within `dead` from the base `from` on, unless Raft or a
    /// pin needs it.
    fn next_removal(&self, dead: &Spans, from: LogOffset) -> Option<Removal> {
        let (segment, successor) = self.unpinned_within(dead, from).next()?;
        if successor.header.first_index > self.purged?.index.next() {
            return None;
        }

        let base = segment.base();
        let Some((_, older)) = self.segments.range(..base.0).next_back() else {
            return Some(Removal { base, start: successor.base(), gap: None });
        };
        let gap = Gap { start: older.limit(), end: successor.base(), after: self.last_in(older)? };
        Some(Removal { base, start: self.state().start, gap: Some(gap) })
    }
}

impl Writer {
    pub(crate) fn remove(&mut self, dead: &Spans) -> Result<(), Error> {
        let mut from = LogOffset(0);
        loop {
            let Some(removal) = self.shared.inner().next_removal(dead, from) else { break };
            from = removal.base;

            self.record(&removal)?;
            let Some(recycle) = self.detach(&removal) else { break };
            self.remove_or_recycle(removal.base, recycle)?;
        }

        // The markers of gaps that have grown, or that now lie before the log, explain nothing.
        if self.hard.state().start.is_none() {
            return Ok(());
        }
        let gaps = self.shared.inner().gaps.clone();
        gap::remove_other_markers(&*self.shared.disk, MARKER, &gaps)
    }

    /// Durably allows the segment to be absent. In a log that never had a gap, the purge point does.
    fn record(&mut self, removal: &Removal) -> Result<(), Error> {
        // 1. From its first gap on, the purge point no longer tells where the log must start.
        let recorded = self.hard.state().start;
        let start = Some(removal.start);
        if recorded != start && (recorded.is_some() || removal.gap.is_some()) {
            let state = HardState { start, ..self.current_hard_state() };
            self.hard.save(state)?;
        }

        // 2. Mark the whole gap, with the neighbouring gaps that it joins.
        let Some(gap) = removal.gap else { return Ok(()) };
        let name = gap.marker_name();
        gap::create_marker(&*self.shared.disk, &name)?;
        self.shared.disk.sync_dir().map_err(|e| Error::io("sync the directory of", &name, e))
    }

    /// Hides the segment from readers before its file changes, and returns whether the file can be
    /// recycled. `None` if the segment was pinned meanwhile.
    fn detach(&self, removal: &Removal) -> Option<bool> {
        let mut inner = self.shared.inner();
        let limit = removal.base + self.shared.config.segment_size;
        if inner.pins.hold(&(removal.base..limit)) {
            return None;
        }

        // Reads in progress see the new generation and retry.
        inner.generation += 1;
        let segment = inner.segments.remove(&removal.base.0)?;
        inner.gaps.remove(&limit);
        inner.gaps.extend(removal.gap.map(|gap| (gap.start, gap)));

        // A recycled file is overwritten, so no reader may still hold the segment or bytes of its
        // map. That is only known of a file that this instance created.
        let wanted_spares = u64::from(self.shared.config.spare_segments);
        let is_unread = Arc::strong_count(&segment) == 1 && segment.is_unmapped();
        let is_wanted = inner.spares.ready() < wanted_spares + inner.pending_segments;
        Some(segment.created_here && is_unread && is_wanted)
    }

    fn remove_or_recycle(&self, base: LogOffset, recycle: bool) -> Result<(), Error> {
        if recycle {
            self.shared.inner().spares.recycle(base)?;
            let synced = self.shared.disk.sync_dir();
            synced.map_err(|e| Error::io("sync the directory of", &segment_name(base), e))?;
        } else {
            self.remove_file(base)?;
        }
        tracing::info!(%base, recycle, "segment removed");
        Ok(())
    }

    pub(crate) fn remove_file(&self, base: LogOffset) -> Result<(), Error> {
        let name = segment_name(base);
        self.shared.disk.remove(&name).map_err(|e| Error::io("remove", &name, e))?;
        self.shared.disk.sync_dir().map_err(|e| Error::io("sync the directory of", &name, e))
    }
}
