//! Delays an entry briefly for the producers that the previous one has just acknowledged.
//!
//! Each access point brings its producers back in one round, and these arrive at slightly different
//! times. Without the delay, the first gets an entry of its own, and the others wait for that one too.
//! gRPC sends arrive singly, and each is awaited like a round.
//!
//! Offset commits and send-backs wait for each other in the same way, but any other command ends that
//! wait.

use std::time::Duration;

use proto::linger::{ENOUGH_SENDS, MAX_WAIT};
use tokio::time::Instant;

/// One in this many of the rounds is not waited for.
const STRAGGLERS: usize = 4;
/// The same for single sends.
const SINGLE_STRAGGLERS: usize = 8;
/// The same for small commands, whose entries are nearly all of their cost.
const SMALL_STRAGGLERS: usize = 16;
/// The producers' way back and forth may take this many times as long as the commit.
const WAIT_FACTOR: u32 = 3;
/// A linger for single sends is futile if so many times as many as waited behind its entry would
/// exceed those in it.
const FUTILE_RATIO: usize = 4;
/// Single sends stop lingering when futile lingers outnumber the others by this many.
const MAX_FUTILE: usize = 16;
/// So many entries then pass until the next trial.
const PAUSE_ENTRIES: usize = 256;
/// Like [`MAX_FUTILE`], for small commands.
const MAX_FUTILE_SMALL: usize = 4;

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

/// Finds the clients that send several small commands at once and wait for all. A linger only delays
/// them: it times out, and no command has joined those that it holds.
#[derive(Debug, Default)]
pub(super) struct SmallTrial {
    futile: usize,
    paused_entries: usize,
}

impl SmallTrial {
    /// Counts an entry, and returns whether the next one may linger.
    pub(super) fn count_entry(&mut self) -> bool {
        self.paused_entries = self.paused_entries.saturating_sub(1);
        self.paused_entries == 0
    }

    pub(super) fn count_useful(&mut self) {
        self.futile = self.futile.saturating_sub(1);
    }

    pub(super) fn count_futile(&mut self) {
        self.futile += 1;
        if self.futile == MAX_FUTILE_SMALL {
            *self = Self { futile: 0, paused_entries: PAUSE_ENTRIES };
        }
    }
}

#[derive(Debug)]
pub(super) struct Linger {
    /// The rounds, single sends or small commands that are still expected.
    clients: usize,
    awaits: Awaited,
    pub(super) until: Instant,
    /// The submitter knows that it must wake at `until`.
    pub(super) is_timed: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Awaited {
    /// So many more sends are enough without the expected clients.
    Sends(usize),
    /// It is useful once a command has joined another.
    SmallCommands { is_useful: bool },
}

impl Linger {
    /// After an entry that committed `rounds` and `singles` in the time `took`, behind which `waiting`
    /// sends have arrived.
    pub(super) fn for_sends(
        rounds: usize,
        singles: usize,
        took: Duration,
        waiting: usize,
    ) -> Option<Linger> {
        let clients = (rounds - rounds / STRAGGLERS) + (singles - singles / SINGLE_STRAGGLERS);
        let sends = ENOUGH_SENDS.saturating_sub(waiting);
        Self::new(clients, Awaited::Sends(sends), took).filter(|_| sends > 0)
    }

    /// After an entry that committed this many small commands in the time `took`.
    pub(super) fn for_small_commands(count: usize, took: Duration) -> Option<Linger> {
        let clients = count - count / SMALL_STRAGGLERS;
        Self::new(clients, Awaited::SmallCommands { is_useful: false }, took)
    }

    fn new(clients: usize, awaits: Awaited, took: Duration) -> Option<Linger> {
        let until = Instant::now() + (WAIT_FACTOR * took).min(MAX_WAIT);
        (clients > 0).then_some(Linger { clients, awaits, until, is_timed: false })
    }

    /// Counts the sends in a command, and returns whether the entry is due. A command without sends
    /// is not delayed.
    pub(super) fn command_arrived(&mut self, sends: usize) -> bool {
        let Awaited::Sends(missing) = &mut self.awaits else { return true };
        *missing = missing.saturating_sub(sends);
        sends == 0 || *missing == 0 || Instant::now() >= self.until
    }

    /// Counts a round, a single send or a small command, and returns whether the entry is due.
    pub(super) fn client_returned(&mut self) -> bool {
        self.clients -= 1;
        self.clients == 0 || Instant::now() >= self.until
    }

    /// Records that a small command has joined another. True the first time, if it waits for those.
    pub(super) fn becomes_useful(&mut self) -> bool {
        let is_first = self.is_futile();
        if is_first {
            self.awaits = Awaited::SmallCommands { is_useful: true };
        }
        is_first
    }

    /// Whether it waits for small commands, and none has joined another so far.
    pub(super) fn is_futile(&self) -> bool {
        self.awaits == Awaited::SmallCommands { is_useful: false }
    }
}
