//! State shared by the owner, the readers and the log thread, under one lock that is never held
//! across a write or a sync.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::cache::TailCache;
use crate::config::Config;
use crate::disk::Disk;
use crate::error::Error;
use crate::gap::{Gap, Gaps};
use crate::hard_state::VOTE_LEN;
use crate::identity::GroupId;
use crate::job::Job;
use crate::open_segments::OpenSegments;
use crate::position::{LogId, LogIndex, LogOffset};
use crate::segment::Segment;
use crate::spans::Spans;
use crate::spares::Spares;
use crate::tail::Tail;

/// The number of syncs since the log was opened, and their total duration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncStats {
    pub count: u64,
    pub took: Duration,
}

/// A snapshot of the log's positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct State {
    /// Consensus no longer needs the entries up to this one.
    pub purged: Option<LogId>,
    /// The last entry; the purged one if there is none after it.
    pub last: Option<LogId>,
    /// The last saved vote.
    pub vote: Option<[u8; VOTE_LEN]>,
    /// The last index known to be committed.
    pub committed: Option<LogIndex>,
    /// The lowest offset that the next entry can have.
    pub end: LogOffset,
    /// Everything below this offset is written to the page cache.
    pub written: LogOffset,
    /// Everything below this offset is durable.
    pub synced: LogOffset,
    /// Base of the oldest segment.
    pub start: LogOffset,
}

/// The active pins.
#[derive(Debug, Default)]
pub(crate) struct Pins {
    pub(crate) last_id: u64,
    /// For each pin, the offsets that it no longer holds.
    pub(crate) released: BTreeMap<u64, Spans>,
}

impl Pins {
    pub(crate) fn hold(&self, segment: &Range<LogOffset>) -> bool {
        self.released.values().any(|released| !released.covers(segment))
    }
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) tail: Tail,
    /// The last entry; differs from the tail's when the log was purged past its end.
    pub(crate) last: Option<LogId>,
    pub(crate) purged: Option<LogId>,
    pub(crate) committed: Option<LogIndex>,
    pub(crate) vote: Option<[u8; VOTE_LEN]>,
    /// Everything below this offset is written to the page cache.
    pub(crate) written: LogOffset,
    /// Everything below this offset is durable.
    pub(crate) synced: LogOffset,
    pub(crate) cache: TailCache,
    /// Keyed by base offset.
    pub(crate) segments: BTreeMap<u64, Arc<Segment>>,
    /// One for each two neighbours in `segments` that do not touch.
    pub(crate) gaps: Gaps,
    pub(crate) spares: Spares,
    /// Segments that accepted appends need and that are not created yet.
    pub(crate) pending_segments: u64,
    pub(crate) queue: VecDeque<Job>,
    /// A truncation or a replacement is queued; nothing may be appended until it completes.
    pub(crate) truncating: bool,
    /// A replacement is renaming files; readers wait.
    pub(crate) replacing: bool,
    pub(crate) pins: Pins,
    /// Incremented on truncation, and when a segment is removed or repaired. Concurrent reads are
    /// then retried.
    pub(crate) generation: u64,
    pub(crate) syncs: SyncStats,
    pub(crate) poisoned: Option<Error>,
    pub(crate) closed: bool,
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) open_segments: OpenSegments,
    pub(crate) config: Config,
    pub(crate) group_id: Option<GroupId>,
    pub(crate) disk: Arc<dyn Disk>,
    inner: Mutex<Inner>,
    /// Signalled when a job is queued.
    pub(crate) queued: Condvar,
    /// Signalled when a replacement ends.
    pub(crate) replaced: Condvar,
}

impl Shared {
    pub(crate) fn new(
        config: Config,
        group_id: Option<GroupId>,
        disk: Arc<dyn Disk>,
        inner: Inner,
    ) -> Self {
        Self {
            config,
            group_id,
            disk,
            inner: Mutex::new(inner),
            open_segments: OpenSegments::default(),
            queued: Condvar::new(),
            replaced: Condvar::new(),
        }
    }

    pub(crate) fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// Returns the generation, after waiting for any replacement in progress.
    pub(crate) fn generation(&self) -> u64 {
        let mut inner = self.inner();
        self.replaced.wait_while(&mut inner, |inner| inner.replacing);
        inner.generation
    }

    /// Unlocks before it wakes the log thread, which would otherwise block on the lock at once.
    pub(crate) fn enqueue(&self, mut inner: MutexGuard<'_, Inner>, job: Job) {
        inner.queue.push_back(job);
        drop(inner);
        self.queued.notify_one();
    }
}

impl Inner {
    pub(crate) fn state(&self) -> State {
        State {
            purged: self.purged,
            last: self.last,
            vote: self.vote,
            committed: self.committed,
            end: self.tail.end,
            written: self.written,
            synced: self.synced,
            start: self.segments.values().next().map_or(self.tail.end, |first| first.base()),
        }
    }

    /// Fails if the log is poisoned or closed.
    pub(crate) fn check_open(&self) -> Result<(), Error> {
        match &self.poisoned {
            Some(cause) => Err(Error::poisoned_by(cause)),
            None if self.closed => Err(Error::Closed),
            None => Ok(()),
        }
    }

    /// `purged <= committed <= last`, where they are known.
    pub(crate) fn assert_marks(&self) {
        let purged = self.purged.map(|id| id.index);
        let last = self.last.map(|id| id.index);
        assert!(purged <= last, "purged {purged:?} is past last {last:?}");
        assert!(
            self.synced <= self.written,
            "synced {} is past written {}",
            self.synced,
            self.written
        );
        assert!(
            self.written <= self.tail.end,
            "written {} is past the end {}",
            self.written,
            self.tail.end
        );
    }

    /// The segment that holds the entry `index`, and whether it is immutable.
    pub(crate) fn segment_of(&self, index: LogIndex) -> Option<(Arc<Segment>, bool)> {
        let mut newer: Option<&Arc<Segment>> = None;
        for segment in self.segments.values().rev() {
            if segment.header.first_index <= index {
                let gap = self.gaps.get(&segment.limit());
                let is_held = gap.is_none_or(|gap| index <= gap.after.index);
                return is_held.then(|| (segment.clone(), self.is_immutable(segment, newer)));
            }
            newer = Some(segment);
        }
        None
    }

    /// The segment that covers `offset`, and whether it is immutable.
    pub(crate) fn segment_at(&self, offset: LogOffset) -> Option<(Arc<Segment>, bool)> {
        let (&base, segment) = self.segments.range(..=offset.0).next_back()?;
        if offset >= segment.limit() {
            return None;
        }
        let newer = self.segments.range(base + 1..).next().map(|(_, newer)| newer);
        Some((segment.clone(), self.is_immutable(segment, newer)))
    }

    /// The gap that covers `offset`.
    pub(crate) fn gap_at(&self, offset: LogOffset) -> Option<&Gap> {
        self.gaps.range(..=offset).next_back().map(|(_, gap)| gap).filter(|gap| offset < gap.end)
    }

    /// The last entry of a segment; `None` for the newest one.
    pub(crate) fn last_in(&self, segment: &Segment) -> Option<LogId> {
        match self.gaps.get(&segment.limit()) {
            Some(gap) => Some(gap.after),
            None => self.segments.get(&segment.limit().0)?.header.prev,
        }
    }

    /// Whether the segment is sealed, synced and committed; only then may it be mapped. The first
    /// entry of the next segment must be committed too: if it were truncated, a smaller entry could
    /// overwrite the padding.
    fn is_immutable(&self, segment: &Segment, newer: Option<&Arc<Segment>>) -> bool {
        newer.is_some_and(|newer| {
            self.committed >= Some(newer.header.first_index) && segment.limit() <= self.synced
        })
    }
}
