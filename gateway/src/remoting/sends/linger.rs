//! Delays a round briefly for the producers that the previous one has just acknowledged, by the rule
//! of [`proto::internal::linger`].

use std::time::{Duration, Instant};

use proto::internal::linger::{LingerRule, MAX_WAIT};
use tokio::sync::oneshot;

/// One in this many of the acknowledged producers is not waited for.
const STRAGGLERS: usize = 8;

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
        rule: &mut LingerRule,
        sends: usize,
        took: Duration,
        waiting: usize,
    ) -> Option<(Self, impl Future<Output = ()> + use<>)> {
        let missing = rule.missing(sends, waiting, STRAGGLERS);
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
