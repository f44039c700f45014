//! Wall-clock time: its type, and the only place that reads the clock.
//!
//! Decision logic never reads a clock. Times are passed as arguments, and reach the replicated
//! state through the log.

use std::{
    fmt,
    sync::OnceLock,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Milliseconds since 1970-01-01T00:00:00Z.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub u64);

/// Replaces the system clock, if set.
static CLOCK_OVERRIDE: OnceLock<fn() -> Timestamp> = OnceLock::new();

/// Replaces the system clock, for simulations in which each node of a process has its own. The
/// first call takes effect permanently.
pub fn override_clock(clock: fn() -> Timestamp) {
    CLOCK_OVERRIDE.get_or_init(|| clock);
}

/// The current wall-clock time. It may jump in either direction.
pub fn wall_now() -> Timestamp {
    CLOCK_OVERRIDE.get().map_or_else(machine_now, |clock| clock())
}

#[expect(clippy::disallowed_methods, reason = "this is the one place that reads the wall clock")]
fn machine_now() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    Timestamp(millis(since_epoch))
}

impl Timestamp {
    /// Adds a duration, saturating at the maximum.
    #[must_use]
    pub fn plus(self, wait: Duration) -> Self {
        Self(self.0.saturating_add(millis(wait)))
    }

    /// Subtracts a duration, saturating at the epoch.
    #[must_use]
    pub fn minus(self, wait: Duration) -> Self {
        Self(self.0.saturating_sub(millis(wait)))
    }

    /// The time elapsed since `earlier`; zero if that is in the future.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}ms", self.0)
    }
}

/// Clamps to the representable range, and truncates to milliseconds.
impl From<&prost_types::Timestamp> for Timestamp {
    fn from(time: &prost_types::Timestamp) -> Self {
        // i128 cannot overflow for any field values.
        let millis = i128::from(time.seconds) * 1000 + i128::from(time.nanos) / 1_000_000;
        Self(u64::try_from(millis.max(0)).unwrap_or(u64::MAX))
    }
}

impl From<Timestamp> for prost_types::Timestamp {
    fn from(time: Timestamp) -> Self {
        Self {
            seconds: i64::try_from(time.0 / 1000).expect("2^64 ms are under 2^63 s"),
            nanos: i32::try_from(time.0 % 1000 * 1_000_000).expect("under a second"),
        }
    }
}

/// A duration from the wire; `None` when it is negative.
pub fn duration(wire: &prost_types::Duration) -> Option<Duration> {
    Duration::try_from(*wire).ok()
}

/// Converts a duration to Protobuf, saturating at its maximum.
pub fn to_wire(wait: Duration) -> prost_types::Duration {
    prost_types::Duration {
        seconds: i64::try_from(wait.as_secs()).unwrap_or(i64::MAX),
        nanos: i32::try_from(wait.subsec_nanos()).expect("under a second"),
    }
}

/// Truncates to milliseconds, saturating at `u64::MAX`.
pub fn millis(wait: Duration) -> u64 {
    u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn times_before_the_epoch_become_the_epoch() {
        let before = prost_types::Timestamp { seconds: -1, nanos: 999_999_999 };
        assert_eq!(Timestamp::from(&before), Timestamp(0));
        let minimum = prost_types::Timestamp { seconds: i64::MIN, nanos: i32::MIN };
        assert_eq!(Timestamp::from(&minimum), Timestamp(0));
    }

    #[test]
    fn a_time_that_is_too_late_becomes_the_latest() {
        let latest = prost_types::Timestamp { seconds: i64::MAX, nanos: i32::MAX };
        assert_eq!(Timestamp::from(&latest), Timestamp(u64::MAX));
    }

    #[test]
    fn a_negative_duration_is_none() {
        assert_eq!(duration(&prost_types::Duration { seconds: -1, nanos: 0 }), None);
        assert_eq!(duration(&prost_types::Duration { seconds: 0, nanos: -1 }), None);
        assert_eq!(
            duration(&prost_types::Duration { seconds: 1, nanos: 5_000_000 }),
            Some(Duration::from_millis(1005))
        );
    }

    #[test]
    fn arithmetic_stops_at_the_ends() {
        assert_eq!(Timestamp(5).minus(Duration::from_secs(1)), Timestamp(0));
        assert_eq!(Timestamp(5).plus(Duration::MAX), Timestamp(u64::MAX));
        assert_eq!(Timestamp(5).since(Timestamp(9)), Duration::ZERO);
        assert_eq!(Timestamp(9).since(Timestamp(5)), Duration::from_millis(4));
    }

    proptest! {
        #[test]
        fn a_timestamp_survives_the_wire(millis in any::<u64>()) {
            let wire = prost_types::Timestamp::from(Timestamp(millis));
            prop_assert_eq!(Timestamp::from(&wire), Timestamp(millis));
        }

        #[test]
        fn a_duration_survives_the_wire(millis in 0..u64::MAX / 2_000_000) {
            let wait = Duration::from_millis(millis);
            prop_assert_eq!(duration(&to_wire(wait)), Some(wait));
        }
    }
}
