//! Delays a round briefly for the producers that the previous one has just acknowledged. See
//! [`proto::linger`].

use std::time::{Duration, Instant};

use proto::linger::{ENOUGH_SENDS, MAX_WAIT};
use tokio::sync::oneshot;

/// One in this many of the acknowledged producers is not waited for.
const STRAGGLERS: usize = 8;
/// So many rounds in a row linger, and show whether the producers block.
const TRIAL_ROUNDS: usize = 32;
/// If they do not, so many rounds pass until the next trial.
const PAUSE_ROUNDS: usize = 256;

/// Tells blocking producers from those that send at their own pace, which a linger only delays.
///
/// A linger lasts no longer than a round, so half or more of such sends arrive during rounds. Blocking
/// producers that were all awaited send nothing then.
#[derive(Default)]
pub(super) struct Trial {
    rounds: usize,
    sends: usize,
    waiting: usize,
    paused_rounds: usize,
}

impl Trial {
    /// Counts a round of `sends`, during which `waiting` have arrived. Whether the next may linger.
    pub(super) fn allows_linger(&mut self, sends: usize, waiting: usize) -> bool {
        if self.paused_rounds > 0 {
            self.paused_rounds -= 1;
            return false;
        }
        self.rounds += 1;
        self.sends += sends;
        self.waiting += waiting;
        if self.rounds == TRIAL_ROUNDS {
            let is_blocking = 5 * self.waiting < 2 * self.sends;
            let paused_rounds = if is_blocking { 0 } else { PAUSE_ROUNDS };
            *self = Self { paused_rounds, ..Self::default() };
        }
        true
    }
}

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
        if missing == 0 {
            return None;
        }
        let until = Instant::now() + took.min(MAX_WAIT);
        let (done, ended) = oneshot::channel();
        let wait = async move { _ = tokio::time::timeout_at(until.into(), ended).await };
        Some((Self { missing, until, _done: done }, wait))
    }

    /// Counts a send. True if the round is due; timers are too coarse to tell.
    pub(super) fn arrived(&mut self) -> bool {
        self.missing -= 1;
        self.missing == 0 || Instant::now() >= self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 1,000 rounds of 16 sends linger, if `waiting` sends arrive during each.
    fn lingering(waiting: usize) -> usize {
        let mut trial = Trial::default();
        (0..1000).filter(|_| trial.allows_linger(16, waiting)).count()
    }

    #[test]
    fn only_blocking_producers_are_always_awaited() {
        assert_eq!([0, 4].map(lingering), [1000, 1000]);
        assert_eq!([8, 16].map(lingering), [128, 128]);
    }
}
