//! Delays a round briefly for the producers that the previous one has just acknowledged.
//!
//! Otherwise blocking producers split into two halves that take turns: each send waits for two
//! rounds, and each round pays a write and an fsync on every replica for half of the sends.

use std::time::{Duration, Instant};

use tokio::sync::oneshot;

/// With fewer sends in a round and behind it, the next round starts at once.
const MIN_SENDS: usize = 6;
/// A round of this many sends shares its fixed cost well enough.
const ENOUGH_SENDS: usize = 64;
/// One in this many of the acknowledged producers is not waited for.
const STRAGGLERS: usize = 8;
const MAX_WAIT: Duration = Duration::from_millis(2);

pub(super) struct Linger {
    /// The sends that are still expected.
    missing: usize,
    until: Instant,
    /// Dropping it ends the wait.
    _done: oneshot::Sender<()>,
}

impl Linger {
    /// After a round that stored `sends` in the time `took`, behind which `waiting` have arrived.
    /// Also returns the wait, which lasts about as long as that round at most.
    pub(super) fn after(
        sends: usize,
        took: Duration,
        waiting: usize,
    ) -> Option<(Self, impl Future<Output = ()>)> {
        let missing = (sends - sends / STRAGGLERS).min(ENOUGH_SENDS.saturating_sub(waiting));
        if missing == 0 || sends + waiting < MIN_SENDS {
            return None;
        }
        let (until, (done, ended)) = (Instant::now() + took.min(MAX_WAIT), oneshot::channel());
        let wait = async move { _ = tokio::time::timeout_at(until.into(), ended).await };
        Some((Self { missing, until, _done: done }, wait))
    }

    /// Counts a send. True if the round is due; timers are too coarse to tell.
    pub(super) fn arrived(&mut self) -> bool {
        self.missing -= 1;
        self.missing == 0 || Instant::now() >= self.until
    }
}
