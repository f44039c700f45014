//! Replaces the log with another replica's, when the entries that it lacks are purged everywhere.
//!
//! The replacement is recorded in the hard state before any file changes, and cleared once it is
//! durable. After a crash the next start completes it, so the log is either the old or the new one.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::disk::Disk;
use crate::error::{Check, Error};
use crate::frame::Mismatch;
use crate::gap::{self, Gaps, INCOMING_MARKER, MARKER};
use crate::hard_state::{HardState, HardStateFile, PendingReplacement};
use crate::header::{
    SegmentHeader, incoming_base, incoming_name, is_repair_copy, segment_base, segment_name,
};
use crate::job::{Done, Replacement};
use crate::position::LogOffset;
use crate::segment::Segment;
use crate::spares::Active;
use crate::verify::{Extent, VerifiedSegment, segment_header, verify_segment};
use crate::writer::Writer;

/// The verified incoming segments.
struct Incoming {
    headers: Vec<SegmentHeader>,
    gaps: Gaps,
    newest: VerifiedSegment,
}

impl Writer {
    pub(crate) fn replace(&mut self, with: &Replacement, done: Done) {
        let staged = self.verify_incoming(with).and_then(|incoming| {
            self.stage_markers(&incoming.gaps)?;
            Ok(incoming)
        });
        let incoming = match staged {
            Ok(incoming) => incoming,
            // The incoming segments are invalid and the log is unchanged, so the error is not
            // fatal.
            Err(error) => {
                self.shared.inner().truncating = false;
                return done(Err(error));
            }
        };
        {
            let mut inner = self.shared.inner();
            inner.replacing = true;
            inner.generation += 1;
        }
        let result = self.install(with, incoming);
        {
            let mut inner = self.shared.inner();
            inner.replacing = false;
            inner.truncating = false;
            inner.generation += 1;
        }
        self.shared.replaced.notify_all();
        self.complete(result, done);
    }

    fn verify_incoming(&self, with: &Replacement) -> Result<Incoming, Error> {
        let shared = &self.shared;
        let size = shared.config.segment_size;
        let group = shared.group_id.ok_or(Error::NoGroup)?;
        let newest = LogOffset((with.end.0.saturating_sub(1)) / size * size);
        let mut headers: Vec<SegmentHeader> = Vec::new();
        let mut gaps = Gaps::new();
        let mut base = with.first;
        while base <= newest {
            let name = incoming_name(base);
            let header = segment_header(size, &*shared.disk, &name, base, Some(group))?;
            if headers.last().is_some_and(|older| older.first_index >= header.first_index) {
                let found = header.first_index.0;
                let mismatch = Mismatch::new(Check::Index, found + 1, found);
                return Err(crate::cursor::corrupt(base, base, mismatch));
            }
            headers.push(header);
            base = base + size;

            if let Some(gap) = with.gaps.iter().find(|gap| gap.start == base && gap.end <= newest) {
                gaps.insert(gap.start, *gap);
                base = gap.end;
            }
        }
        let extent = Extent { base: newest, len: with.end - newest, last: with.last };
        let newest = verify_segment(&shared.disk, &incoming_name(newest), group, size, extent)?;
        Ok(Incoming { headers, gaps, newest })
    }

    /// Makes the incoming markers exactly those of `gaps`, durably.
    fn stage_markers(&self, gaps: &Gaps) -> Result<(), Error> {
        let disk = &*self.shared.disk;
        gap::remove_other_markers(disk, INCOMING_MARKER, gaps)?;
        for gap in gaps.values() {
            gap::create_marker(disk, &gap.name(INCOMING_MARKER))?;
        }
        disk.sync_dir().map_err(|e| Error::io("sync", ".", e))
    }

    fn install(&mut self, with: &Replacement, incoming: Incoming) -> Result<(), Error> {
        let Incoming { headers, gaps, newest } = incoming;
        let current = self.current_hard_state();
        let unbroken_from = gaps.last_key_value().map_or(with.first, |(_, gap)| gap.end);
        let unbroken = headers.iter().find(|header| header.base == unbroken_from);
        let state = HardState {
            purged: current.purged.max(unbroken.and_then(|first| first.prev)),
            start: (current.start.is_some() || !gaps.is_empty()).then_some(with.first),
            committed: current.committed.max(Some(with.last.index)),
            synced: with.end,
            clean: false,
            truncation: None,
            replacing: Some(PendingReplacement { first: with.first, end: with.end }),
            ..current
        };
        self.hard.save(state)?;
        self.active = None;
        self.unsynced_bytes = 0;
        self.unsynced_since = None;
        finish_replacement(&*self.shared.disk, &mut self.hard)?;
        gap::remove_other_markers(&*self.shared.disk, MARKER, &gaps)?;

        let disk = &self.shared.disk;
        let base = newest.segment.base();
        let name = segment_name(base);
        let file = disk.open(&name).map_err(|e| Error::io("open", &name, e))?;
        newest.segment.set_file(Some(file.clone()));
        let mut segments: BTreeMap<u64, Arc<Segment>> = headers
            .iter()
            .map(|header| (header.base.0, Arc::new(Segment::sealed(disk.clone(), *header))))
            .collect();
        segments.insert(base.0, Arc::new(newest.segment));
        // Bytes past the end were never verified, so padding must be written explicitly.
        self.active = Some(Active { base, file, recycled: true });
        let mut inner = self.shared.inner();
        inner.cache.truncate(LogOffset(0));
        inner.segments = segments;
        inner.gaps = gaps;
        inner.tail = newest.tail;
        inner.last = Some(with.last);
        inner.purged = state.purged;
        inner.committed = state.committed;
        inner.written = with.end;
        inner.synced = with.end;
        inner.assert_marks();
        tracing::info!(start = %with.first, end = %with.end, last = %with.last, "log replaced");
        Ok(())
    }
}

/// Completes a replacement in progress, or else removes the segments staged for one that never
/// began. Also removes leftover repair copies.
pub(crate) fn finish_replacement(disk: &dyn Disk, hard: &mut HardStateFile) -> Result<(), Error> {
    let list = || disk.list().map_err(|e| Error::io("list", ".", e));
    let sync = || disk.sync_dir().map_err(|e| Error::io("sync", ".", e));
    let remove = |name: &str| disk.remove(name).map_err(|e| Error::io("remove", name, e));
    let names = list()?;
    for name in names.iter().filter(|name| is_repair_copy(name)) {
        remove(name)?;
    }
    let incoming: Vec<LogOffset> = names.iter().filter_map(|name| incoming_base(name)).collect();
    let incoming_gaps = gap::markers(&names, INCOMING_MARKER);
    let before = hard.state();
    let Some(PendingReplacement { first, end }) = before.replacing else {
        for &base in &incoming {
            remove(&incoming_name(base))?;
        }
        return incoming_gaps.iter().try_for_each(|gap| remove(&gap.name(INCOMING_MARKER)));
    };

    // 1. Remove the old log. A segment renamed by an earlier attempt no longer has an incoming
    // file. A marker was renamed only after this step was durable, so its gap is empty.
    let wanted = |base: LogOffset| {
        let is_in_gap = incoming_gaps.iter().any(|gap| gap.offsets().contains(&base));
        first <= base && base < end && !is_in_gap
    };
    for base in names.iter().filter_map(|name| segment_base(name)) {
        if !wanted(base) || incoming.contains(&base) {
            remove(&segment_name(base))?;
        }
    }
    let (kept, surplus): (Vec<_>, Vec<_>) = incoming.into_iter().partition(|&base| wanted(base));
    for base in surplus {
        remove(&incoming_name(base))?;
    }
    sync()?;

    // 2. Give the incoming files their names.
    let segments = kept.into_iter().map(|base| (incoming_name(base), segment_name(base)));
    let markers = incoming_gaps.iter().map(|gap| (gap.name(INCOMING_MARKER), gap.marker_name()));
    for (from, to) in segments.chain(markers) {
        disk.rename(&from, &to).map_err(|e| Error::io("rename", &from, e))?;
    }
    sync()?;

    hard.save(HardState { replacing: None, ..before })
}
