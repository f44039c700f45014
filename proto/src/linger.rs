//! The limits of a linger: a batch of classic sends waits for the producers that the previous batch
//! has just acknowledged.
//!
//! Without that wait, blocking producers split into groups that take turns: each send waits for two
//! entries, and each entry pays a write and an fsync on every replica for a part of the sends. Access
//! points delay their rounds, and the leader its entries.

use std::time::Duration;

/// With fewer sends in an entry and behind it, nothing waits.
pub const MIN_SENDS: usize = 6;
/// A batch of this many sends shares its fixed cost well enough.
pub const ENOUGH_SENDS: usize = 64;
pub const MAX_WAIT: Duration = Duration::from_millis(4);
