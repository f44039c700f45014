//! Exit codes of the suite's binaries.

/// No anomaly, and enough coverage.
pub const VALID: u8 = 0;
/// An anomaly was found.
pub const INVALID: u8 = 1;
/// No anomaly, but the run is inconclusive.
pub const UNKNOWN: u8 = 2;
/// The suite, the machine or the history failed, not the cluster.
pub const HARNESS: u8 = 3;
/// Wrong usage: `EX_USAGE`.
pub const USAGE: u8 = 64;
