//! Delays an entry briefly for the producers that the previous one has just acknowledged.
//!
//! Blocking producers return through several access points, at slightly different times. Without
//! the delay, the first to return get an entry of their own, and the others wait for that one too.

use std::time::Duration;

use proto::internal::linger::{LingerRule, MAX_WAIT};
use tokio::time::Instant;

/// One in this many of the producers is not waited for. Access points leave out stragglers too.
const STRAGGLERS: usize = 4;
/// The producers' way back and forth may take this many times as long as the commit.
const WAIT_FACTOR: u32 = 3;

#[derive(Debug)]
pub(super) struct Linger {
    /// The sends that are still expected.
    missing: usize,
    pub(super) until: Instant,
    /// The submitter knows that it must wake at `until`.
    pub(super) is_timed: bool,
}

impl Linger {
    /// After an entry that committed `sends` in the time `took`, behind which `waiting` have arrived.
    pub(super) fn after(
        rule: &mut LingerRule,
        sends: usize,
        took: Duration,
        waiting: usize,
    ) -> Option<Linger> {
        let missing = rule.missing(sends, waiting, STRAGGLERS);
        let until = Instant::now() + (WAIT_FACTOR * took).min(MAX_WAIT);
        (missing > 0).then_some(Linger { missing, until, is_timed: false })
    }

    /// Counts the sends in a command, and returns whether the entry is due. A command without sends
    /// is never delayed.
    pub(super) fn arrived(&mut self, sends: usize) -> bool {
        self.missing = self.missing.saturating_sub(sends);
        sends == 0 || self.missing == 0 || Instant::now() >= self.until
    }
}
