//! Log time: the stamps that the leader gives to entries, and how it goes on between them.
//!
//! It follows group time (see [`quorum`]) and never goes back. While group time is behind it, log
//! time runs at half speed, so that timers slow down instead of standing still.

pub(crate) mod quorum;

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use proto::Timestamp;
use proto::clock::{millis, wall_now};
use tokio::sync::watch;
use tokio::time::Instant;

use self::quorum::{GroupTime, Readings, TOLERANCE, distance};

/// By how much the wall clock may be behind log time before an operator is told.
const LARGE_SKEW: Duration = Duration::from_millis(500);

/// What a node takes for log time. The leader's decides stamps.
#[derive(Debug)]
pub struct LogClock {
    seen: Mutex<Seen>,
    group: watch::Sender<Option<GroupTime>>,
}

/// It was at least so late at that moment.
#[derive(Debug, Clone, Copy)]
struct Seen {
    time: Timestamp,
    at: Instant,
    /// In which this is counted.
    term: u64,
}

impl Default for LogClock {
    fn default() -> LogClock {
        let seen = Mutex::new(Seen { time: Timestamp(0), at: Instant::now(), term: 0 });
        LogClock { seen, group: watch::Sender::new(None) }
    }
}

impl LogClock {
    /// The wall time that a quorum supports: this node's clock, unless that disagrees.
    pub fn wall(&self) -> Timestamp {
        let own = wall_now();
        let group = self.group.borrow().map(|group| group.at(Instant::now()));
        group.filter(|group| distance(*group, own) > TOLERANCE).unwrap_or(own)
    }

    /// How far this node's wall clock is from the quorum's, in either direction.
    pub fn skew(&self) -> Duration {
        let group = self.group.borrow().map(|group| group.at(Instant::now()));
        group.map_or(Duration::ZERO, |group| distance(group, wall_now()))
    }

    /// The time by which messages expire. It never jumps forward while the process runs, and is
    /// the epoch until a quorum has reported.
    pub fn retention_time(&self) -> Timestamp {
        self.group.borrow().map_or(Timestamp(0), |group| group.retention())
    }

    /// Takes the voters' clocks into account. `last` is the last stamp in the log.
    pub(crate) fn update(&self, readings: &Readings, last: Timestamp) {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        self.group.send_modify(|group| {
            if group.is_none() {
                // So far only this node's clock was read.
                seen.time = Timestamp(0);
            }
            *group = GroupTime::update(*group, readings, last, Instant::now());
        });
    }

    /// Returns once a quorum has reported its clocks to this process.
    pub(crate) async fn established(&self) {
        // The sender is `self`, so it cannot be dropped meanwhile.
        let _ = self.group.subscribe().wait_for(Option::is_some).await;
    }

    /// Log time now. `last` is a stamp that is known from the log, the later the better. What is
    /// due by this time is due for the next entry, if this node leads and knows the last stamp.
    pub fn now(&self, last: Timestamp) -> Timestamp {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.go_on(self.wall(), last, Instant::now())
    }

    /// The same for an entry to be written in this term, behind one that is stamped `last`.
    pub(crate) fn stamp(&self, term: u64, last: Timestamp) -> Timestamp {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.begin(term, last, Instant::now());
        seen.go_on(self.wall(), last, Instant::now())
    }
}

impl Seen {
    /// Log time goes on where the leader before left it. It stood still while nobody led, so that
    /// what this node counted since an earlier term of its own would be a leap, and leases would
    /// end early.
    fn begin(&mut self, term: u64, last: Timestamp, at: Instant) {
        if self.term != term {
            *self = Seen { time: last, at, term };
        }
    }

    fn go_on(&mut self, wall: Timestamp, last: Timestamp, at: Instant) -> Timestamp {
        let elapsed = at.saturating_duration_since(self.at);
        let slowly = Timestamp(self.time.0 + millis(elapsed) / 2);
        let time = wall.max(last);
        // Counted from one moment for as long as it is slow: halves of milliseconds add up.
        if time <= slowly {
            return slowly;
        }
        *self = Seen { time, at, ..*self };
        time
    }
}

/// Tells of large skew, once until the wall clock has caught up.
#[derive(Debug, Default)]
pub(crate) struct SkewAlarm {
    told: bool,
}

impl SkewAlarm {
    /// Whether to tell that the wall clock is so far behind.
    pub(crate) fn rings(&mut self, skew: Duration) -> bool {
        let rings = skew > LARGE_SKEW && !self.told;
        self.told = (self.told || rings) && !skew.is_zero();
        rings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One clock, asked at `at` ms when the wall clock shows `wall` and the log's last stamp is
    /// `last`.
    fn clock() -> impl FnMut(u64, u64, u64) -> u64 {
        let start = Instant::now();
        let mut seen = Seen { time: Timestamp(0), at: start, term: 0 };
        move |at, wall, last| {
            seen.go_on(Timestamp(wall), Timestamp(last), start + Duration::from_millis(at)).0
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
        let (mut often, mut once) = (clock(), clock());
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
        let mut seen = Seen { time: Timestamp(0), at: start, term: 0 };
        let mut stamp = |term, at, last| {
            let at = start + Duration::from_millis(at);
            seen.begin(term, Timestamp(last), at);
            seen.go_on(Timestamp(0), Timestamp(last), at).0
        };
        assert_eq!((stamp(1, 0, 5000), stamp(1, 100, 5000)), (5000, 5050));
        // Nobody led for two seconds, and another node for one.
        assert_eq!(stamp(3, 3100, 5550), 5550);
        assert_eq!(stamp(3, 3200, 5550), 5600);
    }

    #[test]
    fn large_skew_is_told_once_until_the_clock_has_caught_up() {
        let mut alarm = SkewAlarm::default();
        let rings = [500, 501, 8000, 400, 501, 0, 8000, 8000];
        let rings = rings.map(|skew| alarm.rings(Duration::from_millis(skew)));
        assert_eq!(rings, [false, true, false, false, false, false, true, false]);
    }
}
