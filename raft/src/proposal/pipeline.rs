//! The depth of the pipeline of entries, derived from the round trip to a quorum.

use std::time::Duration;

/// The resolution of tokio's timers.
const MIN_SPACING: Duration = Duration::from_millis(1);
/// A command then waits for at most this fraction of a round trip.
const MAX_ENTRIES_PER_ROUND_TRIP: u32 = 16;
/// 12 MiB by default, which leaves an entry in the log's cache until it is applied.
const MAX_WINDOW_ENTRIES: usize = 24;

/// The default, for a round trip below [`MIN_SPACING`], adds nothing to the batcher's limits.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pipeline {
    /// A small entry may follow this many entries in flight.
    pub(super) depth: usize,
    /// The time that it keeps from the entry before it, so that a burst does not use up the depth.
    pub(super) spacing: Duration,
    /// The bytes of this many full entries may be in flight.
    pub(super) window: usize,
}

impl Pipeline {
    pub(crate) fn for_round_trip(round_trip: Duration) -> Pipeline {
        let spacing = (round_trip / MAX_ENTRIES_PER_ROUND_TRIP).max(MIN_SPACING);
        let fitting = (1..=MAX_ENTRIES_PER_ROUND_TRIP).filter(|n| spacing * *n <= round_trip);
        let depth = fitting.count();
        // A timer fires at the first tick after its deadline.
        let spacing = spacing - MIN_SPACING * 3 / 4;
        Pipeline { depth, spacing, window: (4 * depth).min(MAX_WINDOW_ENTRIES) }
    }
}
