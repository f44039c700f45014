//! Log time: the clock from which the leader stamps entries.
//!
//! It follows group time (see [`quorum`]) and never goes back. While group time is behind it, log
//! time runs at half speed, so that timers slow down instead of stopping.

pub(crate) mod monitor;
pub(crate) mod quorum;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use proto::Timestamp;
use proto::clock::{millis, wall_now};
use tokio::sync::watch;
use tokio::time::Instant;

use self::quorum::{GroupTime, Readings, TOLERANCE, distance};

/// How far the wall clock may be behind log time before a warning is logged.
const LARGE_SKEW: Duration = Duration::from_millis(500);

/// Milliseconds that a test has added to group time.
static SHIFT_MS: AtomicU64 = AtomicU64::new(0);

fn shifted(time: Timestamp) -> Timestamp {
    if commitlog::FAULT_INJECTION {
        Timestamp(time.0.saturating_add(SHIFT_MS.load(Ordering::Relaxed)))
    } else {
        time
    }
}

/// A node's estimate of log time. The leader's clock determines the stamps.
#[derive(Debug)]
pub struct LogClock {
    anchor: Mutex<Anchor>,
    group: watch::Sender<Option<GroupTime>>,
}

/// A lower bound of log time at a monotonic instant.
#[derive(Debug, Clone, Copy)]
struct Anchor {
    time: Timestamp,
    at: Instant,
    /// The term in which it was taken.
    term: u64,
}

impl Default for LogClock {
    fn default() -> LogClock {
        let anchor = Mutex::new(Anchor { time: Timestamp(0), at: Instant::now(), term: 0 });
        LogClock { anchor, group: watch::Sender::new(None) }
    }
}

impl LogClock {
    /// Puts log time and retention ahead of the wall clock in this whole process, in builds with
    /// fault injection. A jump of the wall clock itself would not age any message.
    pub fn shift(ahead: Duration) {
        SHIFT_MS.store(millis(ahead), Ordering::Relaxed);
    }

    /// The wall time that a quorum supports: this node's clock, unless that disagrees.
    pub fn wall(&self) -> Timestamp {
        let own = wall_now();
        let group = self.group.borrow().map(|group| group.at(Instant::now()));
        shifted(group.filter(|group| distance(*group, own) > TOLERANCE).unwrap_or(own))
    }

    /// How far this node's wall clock is from the quorum's, in either direction.
    pub fn skew(&self) -> Duration {
        let group = self.group.borrow().map(|group| group.at(Instant::now()));
        group.map_or(Duration::ZERO, |group| distance(group, wall_now()))
    }

    /// The time by which messages expire. It never jumps forward while the process runs, and is
    /// the epoch until a quorum has reported.
    pub fn retention_time(&self) -> Timestamp {
        self.group.borrow().map_or(Timestamp(0), |group| shifted(group.retention()))
    }

    /// Updates group time from the voters' clocks. `last` is the last stamp in the log.
    pub(crate) fn update(&self, readings: &Readings, last: Timestamp) {
        let mut anchor = self.anchor.lock();
        self.group.send_modify(|group| {
            if group.is_none() {
                // So far only this node's clock was read.
                anchor.time = Timestamp(0);
            }
            *group = GroupTime::update(*group, readings, last, Instant::now());
        });
    }

    /// Returns once a quorum has reported its clocks to this process.
    pub(crate) async fn established(&self) {
        // The sender is `self`, so it cannot be dropped meanwhile.
        let _ = self.group.subscribe().wait_for(Option::is_some).await;
    }

    /// The current log time. `last` is a stamp from the log, ideally the latest. If this node is
    /// the leader and knows the last stamp, the next entry's stamp is at least this time.
    pub fn now(&self, last: Timestamp) -> Timestamp {
        let mut anchor = self.anchor.lock();
        anchor.advance(self.wall(), last, Instant::now())
    }

    /// The stamp for an entry of this term that follows one stamped `last`.
    pub(crate) fn stamp(&self, term: u64, last: Timestamp) -> Timestamp {
        let mut anchor = self.anchor.lock();
        anchor.begin(term, last, Instant::now());
        anchor.advance(self.wall(), last, Instant::now())
    }
}

impl Anchor {
    /// Resumes log time from the previous leader's last stamp. Log time stopped while there was no
    /// leader, so counting from this node's earlier term would make it jump, and leases would
    /// expire early.
    fn begin(&mut self, term: u64, last: Timestamp, at: Instant) {
        if self.term != term {
            *self = Anchor { time: last, at, term };
        }
    }

    fn advance(&mut self, wall: Timestamp, last: Timestamp, at: Instant) -> Timestamp {
        let elapsed = at.saturating_duration_since(self.at);
        let half_speed = Timestamp(self.time.0 + millis(elapsed) / 2);
        let time = wall.max(last);
        // The anchor stays fixed while time runs at half speed, so that half milliseconds add up.
        if time <= half_speed {
            return half_speed;
        }
        *self = Anchor { time, at, ..*self };
        time
    }
}

/// Limits the skew warning to one, until the wall clock has caught up.
#[derive(Debug, Default)]
pub(crate) struct SkewWarning {
    warned: bool,
}

impl SkewWarning {
    /// Whether to warn about this skew.
    pub(crate) fn should_warn(&mut self, skew: Duration) -> bool {
        let warn = skew > LARGE_SKEW && !self.warned;
        self.warned = (self.warned || warn) && !skew.is_zero();
        warn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One clock, asked at `at` ms when the wall clock shows `wall` and the log's last stamp is
    /// `last`.
    fn clock() -> impl FnMut(u64, u64, u64) -> u64 {
        let start = Instant::now();
        let mut anchor = Anchor { time: Timestamp(0), at: start, term: 0 };
        move |at, wall, last| {
            anchor.advance(Timestamp(wall), Timestamp(last), start + Duration::from_millis(at)).0
        }
    }

    #[test]
    fn log_time_is_the_wall_clock_unless_that_is_behind() {
        let mut clock = clock();
        assert_eq!(clock(0, 1000, 0), 1000);
        assert_eq!(clock(0, 1000, 1000), 1000);
        assert_eq!(clock(7, 1007, 1000), 1007);
    }

    #[test]
    fn it_runs_at_half_speed_until_the_wall_clock_has_caught_up() {
        let mut clock = clock();
        assert_eq!(clock(0, 800, 1000), 1000);
        assert_eq!(clock(100, 900, 1000), 1050);
        assert_eq!(clock(200, 1000, 1050), 1100);
        assert_eq!(clock(400, 1200, 1100), 1200);
        assert_eq!(clock(401, 1201, 1200), 1201);
    }

    #[test]
    fn it_goes_on_from_the_last_entry_however_often_it_is_asked() {
        let mut often = clock();
        let mut once = clock();
        assert_eq!((often(0, 61_000, 0), once(0, 61_000, 0)), (61_000, 61_000));
        let asked = (1..=1000).fold(61_000, |last, at| often(at, 1000 + at, last));
        assert_eq!(asked, 61_500);
        assert_eq!(once(1000, 2000, 61_000), 61_500);
    }

    #[test]
    fn a_clock_set_back_again_takes_nothing_back() {
        let mut clock = clock();
        assert_eq!(clock(0, 900, 1000), 1000);
        assert_eq!(clock(40, 940, 1000), 1020);
        assert_eq!(clock(40, 100, 1020), 1020);
        assert_eq!(clock(80, 140, 1020), 1040);
    }

    #[test]
    fn another_leaders_later_stamp_is_respected() {
        let mut clock = clock();
        assert_eq!(clock(0, 1000, 0), 1000);
        assert_eq!(clock(10, 1010, 5000), 5000);
        assert_eq!(clock(110, 1110, 5000), 5050);
    }

    #[test]
    fn a_new_term_goes_on_where_the_log_ends() {
        let start = Instant::now();
        let mut anchor = Anchor { time: Timestamp(0), at: start, term: 0 };
        let mut stamp = |term, at, last| {
            let at = start + Duration::from_millis(at);
            anchor.begin(term, Timestamp(last), at);
            anchor.advance(Timestamp(0), Timestamp(last), at).0
        };
        assert_eq!((stamp(1, 0, 5000), stamp(1, 100, 5000)), (5000, 5050));
        // Nobody led for two seconds, and another node for one.
        assert_eq!(stamp(3, 3100, 5550), 5550);
        assert_eq!(stamp(3, 3200, 5550), 5600);
    }

    #[test]
    fn large_skew_is_told_once_until_the_clock_has_caught_up() {
        let mut warning = SkewWarning::default();
        let warn = [500, 501, 8000, 400, 501, 0, 8000, 8000];
        let warn = warn.map(|skew| warning.should_warn(Duration::from_millis(skew)));
        assert_eq!(warn, [false, true, false, false, false, false, true, false]);
    }
}
