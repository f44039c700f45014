//! The two sizes of the cluster tests: `make test` checks each behaviour in a short form, and
//! `make test-long` adds repetitions and volume. Only `make bench-timing` checks time limits.

use std::time::Duration;

/// Whether this is the long run (`MQTEST_LONG`).
#[must_use]
pub fn is_long() -> bool {
    std::env::var_os("MQTEST_LONG").is_some()
}

/// Selects a count or a duration for this run.
pub fn scaled<T>(short: T, long: T) -> T {
    if is_long() { long } else { short }
}

/// Whether time limits are checked (`MQTEST_TIMED`). Each test then has the machine to itself.
#[must_use]
pub fn is_timed() -> bool {
    std::env::var_os("MQTEST_TIMED").is_some()
}

/// The timeout of a wait for something that is promised within `limit`.
#[must_use]
pub fn time_limit(limit: Duration) -> Duration {
    if is_timed() { limit } else { limit + crate::timeouts::ELECTION }
}

/// Asserts a time limit or a rate, if the run [`is_timed`].
#[macro_export]
macro_rules! assert_timing {
    ($($assertion:tt)+) => {
        if $crate::scale::is_timed() {
            assert!($($assertion)+);
        }
    };
}
