//! Legacy encoding: an undeclared value of `Commit.Rewind`.

/// The `rewind` of a classic commit that a pull carried: the leader may respond before it stores it.
/// Like any unknown value, it reads as `NEVER`.
pub const CARRIED_COMMIT: i32 = 3;
