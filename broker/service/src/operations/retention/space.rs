//! Measures the log against its limits, and chooses the next step that frees space.
//!
//! The steps come in the order of their cost to users: the release of dead segments, the compaction
//! of sparse ones, the eviction of consumed messages, and last the compaction of fuller segments.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use proto::Timestamp;
use raft::LogOffset;

use super::relocate::{COMMAND_BYTES, SPARSE_SHARE};
use crate::machine::Segment;
use crate::machine::base::level::LOG_GAPS;
use crate::monitoring::EvictionCause;
use crate::replica::View;
use crate::replica::disk::WORKING_SEGMENTS;

/// How long it takes until freed segments show in the replicas' disk reports.
const REPORT_DELAY: Duration = Duration::from_secs(3);
/// While there is space, a dead segment stays this long. A replica that lacks it needs a snapshot.
const DEAD_SEGMENT_TIME: Duration = Duration::from_hours(1);
/// Topics with small backlogs may take the log beyond its size limit: by one part in this many, or
/// by [`MIN_MARGIN_SEGMENTS`] if that is more.
const MARGIN_SHARE: u64 = 10;
/// The segment that passes the limit, and those that a topic needs whose consumers keep up.
const MIN_MARGIN_SEGMENTS: u64 = 1 + WORKING_SEGMENTS;
/// What a sender can add until its refusal takes effect: one part in this many of the log's
/// capacity, and at most [`MAX_OVERSHOOT`].
const OVERSHOOT_SHARE: u64 = 10;
const MAX_OVERSHOOT: u64 = 64 << 20;

/// The segments that a run of compactions frees beyond the shortage.
const RUN_SEGMENTS: u64 = 4;

/// Makes compactions come in runs, which fill whole segments with a backlog. A single one would put
/// the backlog among other traffic again, and so it would be copied each time the log wraps around.
#[derive(Debug, Default)]
pub(super) struct CompactionRun {
    /// The size of the log at which the present run ends, and the limit that began it.
    target: Option<(u64, EvictionCause)>,
}

impl CompactionRun {
    pub(super) fn is_active(&self) -> bool {
        self.target.is_some()
    }

    /// The shortage that the next step has to work against.
    pub(super) fn extend(&mut self, log: &Log, shortage: Option<Shortage>) -> Option<Shortage> {
        self.target = self.target.filter(|(target, _)| *target < log.bytes());
        let Some((target, cause)) = self.target else { return shortage };

        let nothing = Shortage {
            cause,
            bytes_to_free: 0,
            room: u64::MAX,
            is_cramped: false,
            is_overrun: false,
        };
        let shortage = shortage.unwrap_or(nothing);
        Some(Shortage {
            bytes_to_free: shortage.bytes_to_free.max(log.bytes() - target),
            ..shortage
        })
    }

    /// Begins a run with the compaction of a segment that is not sparse, and ends it when nothing is
    /// left to free.
    pub(super) fn follow(&mut self, log: &Log, shortage: Shortage, step: Step) {
        match step {
            Step::Compact(base) | Step::Refuse(Some(base)) if log.allows_gaps => {
                let is_backlog =
                    |segment: &Segment| segment.base == base && !log.is_sparse(segment);
                if self.target.is_none() && log.segments.iter().any(is_backlog) {
                    let to_free = shortage.bytes_to_free + RUN_SEGMENTS * log.segment_size;
                    self.target = Some((log.bytes().saturating_sub(to_free), shortage.cause));
                }
            }
            Step::Refuse(_) => self.target = None,
            Step::Compact(_) | Step::Release(_) | Step::Evict(_) => {}
        }
    }
}

/// The size of the log's files in the last rounds.
#[derive(Debug, Default)]
pub(super) struct RecentSizes(VecDeque<(Instant, u64)>);

impl RecentSizes {
    /// The sizes that the disk reports may count, which are up to [`REPORT_DELAY`] old.
    pub(super) fn as_reported(&mut self, bytes: u64, now: Instant) -> RangeInclusive<u64> {
        self.0.push_back((now, bytes));
        while self.0.get(1).is_some_and(|(at, _)| *at + REPORT_DELAY <= now) {
            self.0.pop_front();
        }
        let least = self.0.iter().map(|(_, size)| *size).min().unwrap_or(bytes);
        least..=self.0[0].1.max(bytes)
    }
}

/// The disks of a majority.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Disks {
    /// Bytes above `log.disk_high`.
    pub(super) excess: u64,
    /// Bytes until `log.disk_full`.
    pub(super) room: u64,
    /// The part of the used space that is the log's.
    pub(super) log_bytes: u64,
    /// The size that the log can reach below `log.disk_full`.
    pub(super) capacity: Option<u64>,
    /// The part of the capacity that eviction keeps free.
    pub(super) working_room: u64,
}

impl Disks {
    /// The size of the log above which the working segments lack room.
    fn comfortable_size(self) -> Option<u64> {
        Some(self.capacity?.saturating_sub(self.working_room))
    }
}

/// The size of all backlogs together that leaves the other topics their working segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BacklogLimit {
    pub(super) bytes: u64,
    overshoot: u64,
}

impl BacklogLimit {
    /// How much the log may grow until backlogs of this size must be measured again. It is half of
    /// the way, since other files can lower the limit meanwhile.
    pub(super) fn safe_growth(self, backlogs: u64) -> u64 {
        (self.bytes.saturating_sub(backlogs) / 2).max(self.overshoot / 4)
    }
}

/// A limit that the log exceeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Shortage {
    pub(super) cause: EvictionCause,
    pub(super) bytes_to_free: u64,
    /// The bytes that topics with small backlogs may still add.
    pub(super) room: u64,
    /// Whether the disks have no room for the working segments.
    pub(super) is_cramped: bool,
    /// Whether the log has begun a further segment since, because freeing has not kept up.
    pub(super) is_overrun: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Release the dead segments below this base.
    Release(LogOffset),
    /// Relocate the messages of the segment with this base.
    Compact(LogOffset),
    /// Offload or evict the messages that entered their queues before this time.
    Evict(Timestamp),
    /// Nothing may be deleted any more, so large backlogs must stop growing. Compacting this segment
    /// still gains some space.
    Refuse(Option<LogOffset>),
}

/// The segments that the replicas keep.
#[derive(Debug)]
pub(super) struct Log {
    /// Oldest first, and never empty.
    pub(super) segments: Vec<Segment>,
    pub(super) segment_size: u64,
    /// Whether a segment can be removed before the older ones.
    pub(super) allows_gaps: bool,
}

impl Log {
    pub(super) fn of(view: &View) -> Self {
        view.read(|state| Self {
            segments: state.kept_segments(),
            segment_size: state.segment(),
            allows_gaps: state.level() >= LOG_GAPS,
        })
    }

    /// The active segment counts as full.
    fn bytes(&self) -> u64 {
        self.segments.len() as u64 * self.segment_size
    }

    /// The retained messages, consumed or not.
    pub(super) fn live_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.live.bytes).sum()
    }

    /// `None` on a disk so small that the working segments would take more than the backlogs.
    pub(super) fn backlog_limit(&self, capacity: u64) -> Option<BacklogLimit> {
        let segments = (capacity / self.segment_size).checked_sub(WORKING_SEGMENTS)?;
        let overshoot = (capacity / OVERSHOOT_SHARE).min(MAX_OVERSHOOT);
        let limit = || BacklogLimit { bytes: segments * self.segment_size - overshoot, overshoot };
        (segments >= WORKING_SEGMENTS).then(limit)
    }

    /// The base of the first new segment that leaves the working segments too little room.
    pub(super) fn cramped_from(&self, disks: Disks) -> Option<LogOffset> {
        let spare = disks.comfortable_size()?.saturating_sub(self.bytes());
        let new_segments = spare / self.segment_size + 1;
        let active = self.segments.last()?.base;
        Some(LogOffset(active.0.saturating_add(new_segments.saturating_mul(self.segment_size))))
    }

    /// The segments that may be freed. The active one and the one before it are always kept.
    fn older(&self) -> impl Iterator<Item = &Segment> + Clone {
        let active = self.segments.last().map_or(0, |segment| segment.base.0);
        let before_active = active.saturating_sub(self.segment_size);
        self.segments.iter().take_while(move |segment| segment.base.0 < before_active)
    }

    fn is_sparse(&self, segment: &Segment) -> bool {
        segment.live.bytes < self.segment_size / SPARSE_SHARE
    }

    fn dead(&self) -> impl Iterator<Item = &Segment> {
        self.older().filter(|segment| segment.live.references == 0)
    }

    /// Compares the log with its size limit, where 0 is unlimited, and with the disks.
    pub(super) fn shortage(&self, limit: u64, disks: Disks) -> Option<Shortage> {
        let over_size = if limit == 0 { 0 } else { self.bytes().saturating_sub(limit) };

        // Files that the state no longer keeps are about to be deleted, so their bytes count as free.
        let about_to_be_freed = disks.log_bytes.saturating_sub(self.bytes());
        let over_high = disks.excess.saturating_sub(about_to_be_freed);
        let over_working =
            disks.comfortable_size().map_or(0, |size| self.bytes().saturating_sub(size));
        let over_disk = over_high.max(over_working);

        let margin = (limit / MARGIN_SHARE).max(MIN_MARGIN_SEGMENTS * self.segment_size);
        let size_room = if over_size > 0 { margin.saturating_sub(over_size) } else { u64::MAX };
        let disk_room =
            if over_high > 0 { disks.room.saturating_add(about_to_be_freed) } else { u64::MAX };

        // The disks are the cause only if they need more space than the size limit frees anyway.
        let segments = |bytes: u64| bytes.div_ceil(self.segment_size);
        let is_disk = segments(over_disk) > segments(over_size);
        let cause = if is_disk { EvictionCause::Disk } else { EvictionCause::Size };

        let bytes_to_free = over_size.max(over_disk);
        let room = size_room.min(disk_room);
        let is_cramped = over_working > 0;
        let is_overrun = over_working > self.segment_size;
        (bytes_to_free > 0).then_some(Shortage {
            cause,
            bytes_to_free,
            room,
            is_cramped,
            is_overrun,
        })
    }

    /// The base below which the segments that have long been dead can be released.
    pub(super) fn routine_release(&self, now: Timestamp) -> Option<LogOffset> {
        let is_old = |segment: &&Segment| {
            segment.ended.is_some_and(|ended| ended.plus(DEAD_SEGMENT_TIME) <= now)
        };
        let last = self.dead().take_while(is_old).last().filter(|_| self.allows_gaps)?;
        Some(last.base + self.segment_size)
    }

    /// The time before which messages are evicted to free `bytes`, if the oldest that may go entered
    /// its queue at `oldest`. The segments that had ended by then hold only messages that must stay.
    pub(super) fn eviction_time(&self, bytes: u64, oldest: Timestamp) -> Option<Timestamp> {
        let ends = self.older().filter_map(|segment| segment.ended);
        ends.filter(|ended| *ended > oldest).take(self.segments_for(bytes)).last()
    }

    fn segments_for(&self, bytes: u64) -> usize {
        usize::try_from(bytes.div_ceil(self.segment_size)).unwrap_or(usize::MAX)
    }

    /// `oldest` is the time of the oldest message that may be evicted or offloaded, and `cost_of` gives
    /// the bytes that compacting a segment writes. The segments in `failed` are not compacted again.
    pub(super) fn next_step(
        &self,
        shortage: Shortage,
        oldest: Option<Timestamp>,
        cost_of: impl Fn(LogOffset) -> u64,
        failed: &BTreeSet<LogOffset>,
    ) -> Step {
        let is_trimmed = |segment: &Segment| oldest.is_none() || segment.ended <= oldest;

        // 1. Dead segments cost nothing. Without gaps, the oldest must be moved out of their way.
        let last_dead = self.dead().take(self.segments_for(shortage.bytes_to_free)).last();
        match (last_dead, self.segments.first()) {
            (Some(dead), _) if self.allows_gaps => {
                return Step::Release(dead.base + self.segment_size);
            }
            (Some(_), Some(first)) if is_trimmed(first) && !failed.contains(&first.base) => {
                return Step::Compact(first.base);
            }
            _ => {}
        }

        // 2. A segment is compacted if it is sparse, or half dead with nothing left to evict.
        // Compaction takes seconds, so it does not delay an eviction while all sends are refused.
        let candidates = self.older().take(if self.allows_gaps { usize::MAX } else { 1 });
        let candidates = candidates.filter(|segment| !failed.contains(&segment.base));
        let sparsest = candidates.filter(|segment| is_trimmed(segment) || self.is_sparse(segment));
        let sparsest = sparsest.min_by_key(|segment| segment.live.bytes);
        let gain = sparsest.map_or(0, |segment| self.gain(segment, cost_of(segment.base)));
        let eviction = oldest.and_then(|oldest| self.eviction_time(shortage.bytes_to_free, oldest));
        let is_urgent = shortage.room == 0;
        if let Some(segment) = sparsest.filter(|_| gain >= self.segment_size / 2 && !is_urgent) {
            return Step::Compact(segment.base);
        }

        // 3. Eviction comes before a compaction that writes more than it frees.
        let worthwhile = sparsest.filter(|_| gain >= self.segment_size / 4);
        eviction.map_or(Step::Refuse(worthwhile.map(|segment| segment.base)), Step::Evict)
    }

    /// The bytes that compacting a segment frees. No entry spans two segments, so the space of one is
    /// deducted; otherwise segments of large messages would be compacted for ever.
    fn gain(&self, segment: &Segment, cost: u64) -> u64 {
        let message = segment.live.bytes.checked_div(segment.live.references).unwrap_or(0);
        self.segment_size.saturating_sub(cost + message.max(COMMAND_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::LiveRefs;

    const SIZE: u64 = 100 << 20;

    /// Segments that are live by these percentages. Segment `n` ends at time `10 * (n + 1)`.
    fn log(percentages: &[u64]) -> Log {
        let segment = |(number, percent): (u64, &u64)| Segment {
            base: LogOffset(number * SIZE),
            ended: Some(Timestamp(10 * (number + 1))),
            live: LiveRefs { references: percent * 1024, bytes: percent << 20 },
        };
        let segments = (0..).zip(percentages).map(segment).collect();
        Log { segments, segment_size: SIZE, allows_gaps: true }
    }

    fn step(log: &Log, segments_to_free: u64, oldest: Option<u64>) -> Step {
        let bytes_to_free = segments_to_free * SIZE;
        let shortage = Shortage {
            cause: EvictionCause::Disk,
            bytes_to_free,
            room: SIZE,
            is_cramped: false,
            is_overrun: false,
        };
        let cost_of =
            |base| log.segments.iter().find(|segment| segment.base == base).unwrap().live.bytes;
        log.next_step(shortage, oldest.map(Timestamp), cost_of, &BTreeSet::new())
    }

    #[test]
    fn the_size_limit_counts_the_active_segment_as_full() {
        let log = log(&[90; 8]);
        let excess =
            |limit| log.shortage(limit, Disks::default()).map(|shortage| shortage.bytes_to_free);
        assert_eq!(
            [0, 8 * SIZE, 8 * SIZE - 1, 5 * SIZE].map(excess),
            [None, None, Some(1), Some(3 * SIZE)]
        );
        assert_eq!(log.shortage(5 * SIZE, Disks::default()).unwrap().room, SIZE);
    }

    #[test]
    fn files_that_are_about_to_be_deleted_count_as_free() {
        let log = log(&[90; 6]);
        let shortage = |excess, files| {
            log.shortage(0, Disks { excess, room: 7, log_bytes: files * SIZE, ..Disks::default() })
        };
        assert_eq!(shortage(2 * SIZE, 8), None);

        let expected = Shortage {
            cause: EvictionCause::Disk,
            bytes_to_free: SIZE,
            room: SIZE + 7,
            is_cramped: false,
            is_overrun: false,
        };
        assert_eq!(shortage(2 * SIZE, 7), Some(expected));
    }

    #[test]
    fn a_lack_of_working_room_frees_space_but_leaves_small_backlogs_all_room() {
        let disks = Disks { capacity: Some(8 * SIZE), working_room: 3 * SIZE, ..Disks::default() };
        assert_eq!(log(&[90; 5]).shortage(0, disks), None);
        let cramped_from = |log: Log| log.cramped_from(disks).map(|base| base.0 / SIZE);
        assert_eq!([3, 5, 6].map(|len| cramped_from(log(&vec![90; len]))), [5, 5, 6].map(Some));

        let shortage = log(&[90; 6]).shortage(0, disks).unwrap();
        assert_eq!((shortage.bytes_to_free, shortage.room), (SIZE, u64::MAX));
        assert!(shortage.is_cramped);
    }

    #[test]
    fn backlogs_leave_three_whole_segments_unless_that_is_most_of_the_disk() {
        let limit = |capacity| log(&[90]).backlog_limit(capacity).map(|limit| limit.bytes);
        assert_eq!(limit(20 * SIZE + SIZE / 2), Some(17 * SIZE - MAX_OVERSHOOT));
        assert_eq!(limit(6 * SIZE), Some(3 * SIZE - 6 * SIZE / 10));
        assert_eq!([0, 6 * SIZE - 1].map(limit), [None, None]);
    }

    #[test]
    fn removed_segments_count_until_the_disk_reports_show_them() {
        let mut sizes = RecentSizes::default();
        let began = Instant::now();
        let reported = [(0, 9), (1, 7), (3, 7), (4, 7), (9, 8)]
            .map(|(second, bytes)| sizes.as_reported(bytes, began + Duration::from_secs(second)));
        assert_eq!(reported, [9..=9, 7..=9, 7..=9, 7..=7, 7..=8]);
    }

    #[test]
    fn eviction_takes_as_many_segments_as_needed_but_not_the_newest_two() {
        let log = log(&[90; 6]);
        assert_eq!(step(&log, 1, Some(0)), Step::Evict(Timestamp(10)));
        assert_eq!(step(&log, 3, Some(0)), Step::Evict(Timestamp(30)));
        assert_eq!(step(&log, 9, Some(0)), Step::Evict(Timestamp(40)));
        assert_eq!(step(&log, 1, Some(40)), Step::Refuse(None));
    }

    #[test]
    fn a_dense_backlog_stays_where_it_is() {
        assert_eq!(step(&log(&[95, 95, 90, 90, 90, 90]), 1, Some(20)), Step::Evict(Timestamp(30)));
        assert_eq!(
            step(&log(&[95, 0, 0, 90, 90]), 1, Some(30)),
            Step::Release(LogOffset(2 * SIZE))
        );
        assert_eq!(step(&log(&[95, 95, 95, 95]), 1, None), Step::Refuse(None));
    }

    #[test]
    fn half_dead_segments_are_compacted_sparsest_first() {
        let second = LogOffset(SIZE);
        assert_eq!(step(&log(&[45, 30, 25, 90, 90]), 1, Some(20)), Step::Compact(second));
        assert_eq!(step(&log(&[95, 70, 90, 90, 90]), 1, Some(20)), Step::Evict(Timestamp(30)));
        assert_eq!(step(&log(&[95, 70, 90, 90, 90]), 1, None), Step::Refuse(Some(second)));
    }

    #[test]
    fn the_compaction_of_a_backlog_goes_on_for_four_more_segments() {
        let shortage = Shortage {
            cause: EvictionCause::Size,
            bytes_to_free: SIZE,
            room: 0,
            is_cramped: true,
            is_overrun: false,
        };
        let to_free = |run: &mut CompactionRun, segments| {
            let shortage = run.extend(&log(&vec![45; segments]), None)?;
            Some((shortage.bytes_to_free / SIZE, shortage.cause))
        };
        let mut run = CompactionRun::default();
        run.follow(&log(&[10; 12]), shortage, Step::Compact(LogOffset(0)));
        assert_eq!(to_free(&mut run, 11), None, "a sparse segment");

        run.follow(&log(&[45; 12]), shortage, Step::Compact(LogOffset(0)));
        assert_eq!(to_free(&mut run, 11), Some((4, EvictionCause::Size)));
        assert_eq!([7, 11].map(|segments| to_free(&mut run, segments)), [None, None]);

        run.follow(&log(&[45; 12]), shortage, Step::Compact(LogOffset(0)));
        run.follow(&log(&[45; 12]), shortage, Step::Refuse(None));
        assert!(!run.is_active());
    }

    #[test]
    fn without_gaps_the_oldest_segment_moves_out_of_the_way_of_dead_ones() {
        let contiguous = |percentages| Log { allows_gaps: false, ..log(percentages) };
        assert_eq!(step(&contiguous(&[95, 0, 90, 90]), 1, Some(20)), Step::Compact(LogOffset(0)));
        assert_eq!(step(&contiguous(&[95, 0, 90, 90]), 1, Some(0)), Step::Evict(Timestamp(10)));
        assert_eq!(step(&contiguous(&[95, 10, 90, 90]), 1, None), Step::Refuse(None));
    }

    #[test]
    fn dead_segments_are_released_after_an_hour_even_with_space() {
        let log = log(&[95, 0, 95, 0, 90, 90]);
        let release = |time| log.routine_release(Timestamp(time).plus(DEAD_SEGMENT_TIME));
        assert_eq!(
            [19, 20, 40].map(release),
            [None, Some(LogOffset(2 * SIZE)), Some(LogOffset(4 * SIZE))]
        );
    }
}
