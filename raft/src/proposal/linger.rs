//! Delays an entry briefly for the producers that the previous one has just acknowledged.
//!
//! Each access point brings its producers back in one round, and these arrive at slightly different
//! times. Without the delay, the first gets an entry of its own, and the others wait for that one too.
//! gRPC sends arrive singly, and each is awaited like a round.

use std::time::Duration;

use proto::linger::{ENOUGH_SENDS, MAX_WAIT};
use tokio::time::Instant;

/// One in this many of the rounds is not waited for.
const STRAGGLERS: usize = 4;
/// The same for single sends.
const SINGLE_STRAGGLERS: usize = 8;
/// The producers' way back and forth may take this many times as long as the commit.
const WAIT_FACTOR: u32 = 3;
/// A linger for single sends is futile if so many times as many as waited behind its entry would
/// exceed those in it.
const FUTILE_RATIO: usize = 4;
/// Single sends stop lingering when futile lingers outnumber the others by this many.
const MAX_FUTILE: usize = 16;
/// So many entries then pass until the next trial.
const PAUSE_ENTRIES: usize = 256;

/// Tells blocking producers of single sends from those that keep their own pace, which a linger only
/// delays. Blocking producers that were all awaited send nothing while their entry commits.
#[derive(Debug, Default)]
pub(super) struct Trial {
    futile: usize,
    paused_entries: usize,
}

impl Trial {
    pub(super) fn is_paused(&self) -> bool {
        self.paused_entries > 0
    }

    /// Counts an entry with `singles`, behind which `waiting` sends have arrived.
    pub(super) fn count_entry(&mut self, singles: usize, waiting: usize) {
        if self.is_paused() {
            self.paused_entries -= 1;
            return;
        }
        if singles == 0 {
            return;
        }

        let is_futile = FUTILE_RATIO * waiting > singles;
        self.futile = if is_futile { self.futile + 1 } else { self.futile.saturating_sub(1) };
        if self.futile == MAX_FUTILE {
            *self = Self { futile: 0, paused_entries: PAUSE_ENTRIES };
        }
    }
}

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
    /// After an entry that committed `rounds` and `singles` in the time `took`, behind which `waiting`
    /// sends have arrived.
    pub(super) fn after(
        rounds: usize,
        singles: usize,
        took: Duration,
        waiting: usize,
    ) -> Option<Linger> {
        let rounds = (rounds - rounds / STRAGGLERS) + (singles - singles / SINGLE_STRAGGLERS);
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
