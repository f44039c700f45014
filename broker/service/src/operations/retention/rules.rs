//! Computes retention cut-offs from the settings, the clock and the available space.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};

use proto::{Timestamp, Topic, clock::millis};
use raft::LogOffset;

use crate::machine::{ExpiryBounds, Retention, RetentionStats, is_dead_letter_topic};
use crate::replica::RetentionSettings;

/// Messages expire in steps of `1 / STEP` of their retention time, at most `MAX_STEP`, so that
/// a retention of days does not cost a command every few seconds.
const STEP: u64 = 100;
const MAX_STEP: Duration = Duration::from_secs(5 * 60);
/// A topic over its size limit is trimmed to `1 / SLACK` below it.
const SLACK: u64 = 100;
/// How long it takes until freed segments show in the replicas' disk reports.
const REPORT_DELAY: Duration = Duration::from_secs(3);

/// The settings and the time of one round.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) settings: RetentionSettings,
    pub(crate) now: Timestamp,
}

impl Rules {
    /// The bounds for a topic whose retention setting is `ms`; `None` if nothing expires.
    pub(crate) fn bounds(&self, topic: &Topic, ms: u64) -> Option<ExpiryBounds> {
        retention_time(&self.settings, topic, ms).map(|ms| {
            let since = self.now.0.saturating_sub(ms);
            let step = (ms / STEP).min(millis(MAX_STEP));
            ExpiryBounds {
                keep_since: Timestamp(since),
                first_before: Timestamp(since.saturating_sub(step)),
            }
        })
    }

    /// Transactions that were parked before this time expire.
    pub(super) fn parked_until(&self, topic: &Topic, ms: u64) -> Option<Timestamp> {
        retention_time(&self.settings, topic, ms).map(|ms| Timestamp(self.now.0.saturating_sub(ms)))
    }
}

/// A topic's retention time in ms; `None` is unlimited.
pub fn retention_time(settings: &RetentionSettings, topic: &Topic, ms: u64) -> Option<u64> {
    let default =
        if is_dead_letter_topic(topic) { settings.dead_letter_time } else { settings.time };
    match ms {
        0 => default.map(millis),
        Retention::FOREVER => None,
        ms => Some(ms),
    }
}

/// Bytes to evict from a topic that exceeds its size limit.
pub(crate) fn excess(kept: u64, bound: u64) -> Option<u64> {
    (kept > bound).then(|| kept - bound + bound / SLACK)
}

/// The log's extent in the last rounds.
#[derive(Debug, Default)]
pub(crate) struct RecentSpans(VecDeque<(Instant, Range<LogOffset>)>);

impl RecentSpans {
    /// The log as the disk reports may still count it: as long as it was [`REPORT_DELAY`] ago, if it
    /// has shrunk since. Otherwise one shortage would be evicted for twice.
    pub(super) fn as_reported(&mut self, span: Range<LogOffset>, now: Instant) -> Range<LogOffset> {
        self.0.push_back((now, span.clone()));
        while self.0.get(1).is_some_and(|(at, _)| *at + REPORT_DELAY <= now) {
            self.0.pop_front();
        }
        let (_, then) = &self.0[0];
        let start = span.end.0.saturating_sub(then.end.0 - then.start.0);
        span.start.min(LogOffset(start))..span.end
    }
}

/// The base of the first segment to keep; `None` if all fit. `span` is the log's extent on the
/// disks, and `disk_excess` the bytes by which they exceed their limit.
pub(crate) fn first_kept_segment(
    settings: &RetentionSettings,
    stats: &RetentionStats,
    span: Option<Range<LogOffset>>,
    disk_excess: u64,
) -> Option<LogOffset> {
    // The active segment counts as full.
    let log_bytes = (stats.end.0 + stats.segment).saturating_sub(stats.floor.0);
    let over_size_limit = match settings.bytes {
        0 => 0,
        limit => log_bytes.saturating_sub(limit),
    };

    // Files below the floor are about to be deleted, so no message is evicted for their bytes.
    let about_to_be_freed = span.map_or(0, |span| stats.floor.0.saturating_sub(span.start.0));
    let over_disk_limit = disk_excess.saturating_sub(about_to_be_freed);

    // Space is freed in whole segments. The active one and the one before it are always kept.
    let bytes_to_free = over_size_limit.max(over_disk_limit);
    let wanted = stats.floor.0 + bytes_to_free.next_multiple_of(stats.segment);
    let before_active = stats.end.0.saturating_sub(stats.segment);
    let first_kept = LogOffset(wanted.min(before_active));

    (bytes_to_free > 0 && first_kept > stats.floor).then_some(first_kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 60 * 60 * 1000;

    fn settings() -> RetentionSettings {
        RetentionSettings {
            time: Some(Duration::from_hours(72)),
            dead_letter_time: Some(Duration::from_hours(168)),
            bytes: 0,
        }
    }

    fn rules() -> Rules {
        Rules { settings: settings(), now: Timestamp(1000 * HOUR) }
    }

    fn topic(name: &str) -> Topic {
        name.parse().unwrap()
    }

    #[test]
    fn a_topic_keeps_what_it_says_or_what_the_broker_says() {
        let rules = rules();
        let since = |name, ms| rules.bounds(&topic(name), ms).map(|bounds| bounds.keep_since.0);
        assert_eq!(since("t", 0), Some((1000 - 72) * HOUR));
        assert_eq!(since("%DLQ%g", 0), Some((1000 - 168) * HOUR));
        assert_eq!(since("t", HOUR), Some(999 * HOUR));
        assert_eq!(since("%DLQ%g", HOUR), Some(999 * HOUR));
        assert_eq!(since("t", Retention::FOREVER), None);
        let for_ever = RetentionSettings { time: None, ..settings() };
        assert_eq!(Rules { settings: for_ever, ..rules }.bounds(&topic("t"), 0), None);
    }

    #[test]
    fn what_is_kept_long_goes_in_steps() {
        let step = |ms| {
            rules()
                .bounds(&topic("t"), ms)
                .map(|bounds| bounds.keep_since.0 - bounds.first_before.0)
        };
        assert_eq!(step(100), Some(1));
        assert_eq!(step(HOUR), Some(36_000));
        assert_eq!(step(0), Some(300_000));
    }

    #[test]
    fn removed_segments_count_until_the_disk_reports_show_them() {
        let mut spans = RecentSpans::default();
        let began = Instant::now();
        let mut start = |second, start, end| {
            let now = began + Duration::from_secs(second);
            spans.as_reported(LogOffset(start)..LogOffset(end), now).start.0
        };
        let starts =
            [(0, 200), (1, 400), (3, 400), (4, 400)].map(|(at, from)| start(at, from, 950));
        assert_eq!(starts, [200, 200, 200, 400]);
        assert_eq!(start(9, 600, 1100), 550, "what was written since has taken the freed space");
        assert_eq!(start(20, 600, 1500), 600);
    }

    fn kept(floor: u64, end: u64) -> RetentionStats {
        let floor = LogOffset(floor);
        let end = LogOffset(end);
        RetentionStats { floor, end, segment: 100, ..RetentionStats::default() }
    }

    #[test]
    fn a_log_is_cut_where_its_bytes_begin() {
        let by_bytes = |bytes, kept: RetentionStats| {
            first_kept_segment(&RetentionSettings { bytes, ..settings() }, &kept, None, 0)
                .map(|at| at.0)
        };
        assert_eq!(by_bytes(0, kept(200, 900)), None);
        assert_eq!(by_bytes(800, kept(200, 900)), None);
        assert_eq!(by_bytes(799, kept(200, 900)), Some(300));
        assert_eq!(by_bytes(500, kept(200, 900)), Some(500));
        assert_eq!(by_bytes(1, kept(200, 900)), Some(800), "two segments stay");
        assert_eq!(by_bytes(1, kept(800, 900)), None);
        assert_eq!(by_bytes(1, kept(0, 0)), None);
    }

    #[test]
    fn a_full_disk_cuts_what_is_not_about_to_go_already() {
        let by_disk = |disk, start: u64| {
            let span = LogOffset(start)..LogOffset(950);
            first_kept_segment(&settings(), &kept(400, 900), Some(span), disk).map(|at| at.0)
        };
        assert_eq!(by_disk(0, 400), None);
        assert_eq!(by_disk(150, 400), Some(600));
        assert_eq!(by_disk(150, 200), None, "200 are about to be freed");
        assert_eq!(by_disk(250, 200), Some(500));
    }

    #[test]
    fn a_topic_over_its_bytes_goes_a_little_below() {
        assert_eq!(excess(1000, 1000), None);
        assert_eq!(excess(1001, 1000), Some(11));
    }
}
