//! Exit codes of the suite's binaries.

/// Nothing is wrong, and enough happened to show it.
pub const VALID: u8 = 0;
/// Something is wrong.
pub const INVALID: u8 = 1;
/// Nothing is wrong, and nothing is shown either.
pub const UNKNOWN: u8 = 2;
/// Not the cluster is at fault, but the suite, the machine or the record.
pub const HARNESS: u8 = 3;
/// Wrong usage: what the shell's own tools answer.
pub const USAGE: u8 = 64;
