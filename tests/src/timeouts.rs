//! Timeouts of the waits in cluster tests. They are generous, because a loaded machine is not a
//! failure; separate tests measure the latency guarantees.

use std::time::Duration;

/// For a group to form, or to elect a leader after a fault.
pub const ELECTION: Duration = Duration::from_secs(20);
/// For all replicas to apply the same entries.
pub const CATCH_UP: Duration = Duration::from_secs(60);
/// For a consumer group to read all messages.
pub const DRAIN: Duration = Duration::from_secs(90);
