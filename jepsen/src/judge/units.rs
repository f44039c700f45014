//! Time units of the checkers.

/// Nanoseconds of a millisecond.
pub(crate) const MS: u64 = 1_000_000;
