//! The two sizes of the cluster tests: `make test` checks each behaviour in a short form, and
//! `make test-long` adds repetitions, volume and time limits.

/// Whether this is the long run (`MQTEST_LONG`).
#[must_use]
pub fn is_long() -> bool {
    std::env::var_os("MQTEST_LONG").is_some()
}

/// Selects a count or a duration for this run.
pub fn scaled<T>(short: T, long: T) -> T {
    if is_long() { long } else { short }
}

/// Asserts a time limit in the long run, where [`Plan::alone`](crate::cluster::Plan::alone) gives
/// the test the whole machine.
#[macro_export]
macro_rules! assert_timing {
    ($($assertion:tt)+) => {
        if $crate::scale::is_long() {
            assert!($($assertion)+);
        }
    };
}
