//! Group time: the wall time that a quorum of voters supports.
//!
//! It advances with the monotonic clock, and jumps only as far as a majority's wall clocks require.
//! See `docs/decisions/0010-group-time.md`.

use std::time::Duration;

use proto::Timestamp;
use tokio::time::Instant;

/// Clocks that differ by no more than this agree.
pub(crate) const TOLERANCE: Duration = Duration::from_millis(500);
/// A peer's reading may have been in transit this long, so its clock may be that much further.
const MAX_READING_DELAY: Duration = Duration::from_secs(5);
/// After a forward jump, retention catches up at this multiple of real time.
const RETENTION_CATCH_UP: u32 = 2;

pub(crate) fn distance(one: Timestamp, other: Timestamp) -> Duration {
    Duration::from_millis(one.0.abs_diff(other.0))
}

/// The wall clocks of the voters at one instant.
#[derive(Debug)]
pub(crate) struct Readings {
    /// This node's clock, if it is a voter.
    pub(crate) own: Option<Timestamp>,
    /// The clocks of the other voters that reported recently.
    pub(crate) peers: Vec<Timestamp>,
    pub(crate) voters: usize,
}

impl Readings {
    /// Moves `expected` into the range that a majority supports.
    fn correct(&self, expected: Option<Timestamp>) -> Option<Timestamp> {
        let majority = self.voters / 2 + 1;
        let sorted = |delay| {
            let peers = self.peers.iter().map(|time| time.plus(delay));
            let mut all: Vec<_> = peers.chain(self.own).collect();
            all.sort_unstable();
            all
        };
        let all = sorted(Duration::ZERO);
        if all.len() < majority {
            return expected;
        }
        let support = |own| all.iter().filter(|time| distance(**time, own) <= TOLERANCE).count();
        if self.own.is_some_and(|own| support(own) >= majority) {
            return self.own;
        }
        let earliest = all[all.len() - majority];
        let latest = sorted(MAX_READING_DELAY)[majority - 1];
        Some(expected.map_or(earliest, |expected| expected.clamp(earliest, latest)))
    }
}

/// Group time as of its last update.
#[derive(Debug, Clone, Copy)]
pub(super) struct GroupTime {
    time: Timestamp,
    at: Instant,
    /// The highest retention time so far.
    retention: Timestamp,
}

impl GroupTime {
    /// `None` until a quorum has reported. `last` is the last stamp in the log.
    pub(super) fn update(
        before: Option<Self>,
        readings: &Readings,
        last: Timestamp,
        now: Instant,
    ) -> Option<Self> {
        let Some(before) = before else {
            let time = readings.correct(None)?;
            return Some(Self { time, at: now, retention: time.max(last) });
        };
        // Whole milliseconds, so that rounding does not accumulate.
        let elapsed = before.at(now).since(before.time);
        let time = readings.correct(Some(before.at(now)))?;
        let limit = before.retention.plus(elapsed * RETENTION_CATCH_UP);
        Some(Self { time, at: before.at + elapsed, retention: time.clamp(before.retention, limit) })
    }

    pub(super) fn at(&self, now: Instant) -> Timestamp {
        self.time.plus(now.saturating_duration_since(self.at))
    }

    pub(super) fn retention(&self) -> Timestamp {
        self.retention.min(self.time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000;
    const WEEK: u64 = 7 * 24 * 3_600_000;

    fn of_three(own: u64, peers: &[u64]) -> Readings {
        let peers = peers.iter().copied().map(Timestamp).collect();
        Readings { own: Some(Timestamp(own)), peers, voters: 3 }
    }

    #[test]
    fn one_wrong_clock_moves_nothing_even_while_a_voter_is_down() {
        for wrong in [NOW + WEEK, NOW - WEEK] {
            for readings in [
                of_three(wrong, &[NOW, NOW]),
                of_three(NOW, &[wrong, NOW]),
                of_three(wrong, &[NOW]),
                of_three(NOW, &[wrong]),
                of_three(wrong, &[]),
            ] {
                assert_eq!(
                    readings.correct(Some(Timestamp(NOW))),
                    Some(Timestamp(NOW)),
                    "{readings:?}"
                );
            }
        }
    }

    #[test]
    fn after_downtime_time_and_retention_catch_up_once_a_quorum_reports() {
        let start =
            |readings| GroupTime::update(None, &readings, Timestamp(NOW - WEEK), Instant::now());
        assert!(start(of_three(NOW, &[])).is_none());
        for own in [NOW, NOW + WEEK] {
            let time = start(of_three(own, &[NOW])).unwrap();
            assert_eq!((time.time.0, time.retention().0), (NOW, NOW));
        }
    }

    #[test]
    fn time_follows_a_majority_but_retention_does_not_jump() {
        let start = Instant::now();
        let mut time = None;
        let mut all_show = |ms, wall| {
            let now = start + Duration::from_millis(ms);
            time = GroupTime::update(time, &of_three(wall, &[wall, wall]), Timestamp(0), now);
            time.map(|time| (time.at(now).0, time.retention().0)).unwrap()
        };
        assert_eq!(all_show(0, NOW), (NOW, NOW));
        assert_eq!(all_show(1000, NOW + WEEK), (NOW + WEEK, NOW + 2000));
        assert_eq!(all_show(2000, NOW - WEEK), (NOW - WEEK, NOW - WEEK));
        assert_eq!(all_show(3000, NOW + 3000), (NOW + 3000, NOW + 3000));
    }
}
