//! Delays an entry briefly for the producers that the previous one has just acknowledged.
//!
//! Each access point brings its producers back in one round, and these arrive at slightly different
//! times. Without the delay, the first gets an entry of its own, and the others wait for that one too.

use std::time::Duration;

use proto::internal::linger::{ENOUGH_SENDS, MAX_WAIT};
use tokio::time::Instant;

/// One in this many of the rounds is not waited for.
const STRAGGLERS: usize = 4;
/// The producers' way back and forth may take this many times as long as the commit.
const WAIT_FACTOR: u32 = 3;

#[derive(Debug)]
pub(super) struct Linger {
    /// The rounds that are still expected.
    rounds: usize,
    /// So many more sends are enough without them.
    sends: usize,
    pub(super) until: Instant,
    /// The submitter knows that it must wake at `until`.
    pub(super) is_timed: bool,
}

impl Linger {
    /// After an entry that committed `rounds` in the time `took`, behind which `waiting` sends have
    /// arrived.
    pub(super) fn after(rounds: usize, took: Duration, waiting: usize) -> Option<Linger> {
        let rounds = rounds - rounds / STRAGGLERS;
        let sends = ENOUGH_SENDS.saturating_sub(waiting);
        let until = Instant::now() + (WAIT_FACTOR * took).min(MAX_WAIT);
        (rounds > 0 && sends > 0).then_some(Linger { rounds, sends, until, is_timed: false })
    }

    /// Counts the sends in a command, and returns whether the entry is due. A command without sends
    /// is never delayed.
    pub(super) fn command_arrived(&mut self, sends: usize) -> bool {
        self.sends = self.sends.saturating_sub(sends);
        sends == 0 || self.sends == 0 || Instant::now() >= self.until
    }

    /// Counts a round, and returns whether the entry is due.
    pub(super) fn round_arrived(&mut self) -> bool {
        self.rounds -= 1;
        self.rounds == 0
    }
}
