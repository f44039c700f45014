//! Transfers leadership to a preferred leader.
//!
//! The transfer is delayed, because a flapping preferred node would otherwise cost the group its
//! leader each time. The node must stay eligible for a while, and attempts are rate-limited.

use std::sync::Arc;
use std::time::Duration;

use proto::ErrorChain;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::transfer::LeaderTransfer;
use crate::network::presence::Presence;
use crate::replica::local::LocalNode;
use crate::{NodeId, Role};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a preferred node must stay eligible.
const MIN_ELIGIBLE_TIME: Duration = Duration::from_secs(5);
/// Minimum time between two attempts by one leader.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Runs on every node, but acts only on a leader that is not preferred itself.
pub(crate) struct PreferredLeaderMonitor {
    pub(crate) transfer: LeaderTransfer,
    pub(crate) role: watch::Receiver<Role>,
    pub(crate) local: Arc<LocalNode>,
}

impl PreferredLeaderMonitor {
    pub(crate) async fn run(self) {
        let mut ticks = interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut throttle = TransferThrottle::default();
        loop {
            ticks.tick().await;
            let leads = self.role.borrow().is_leader();
            let eligible = if leads && !self.local.is_preferred() {
                self.eligible(&self.transfer.presence)
            } else {
                None
            };
            if let Some(node) = throttle.choose(eligible, Instant::now()) {
                match self.transfer.transfer_to(Some(node)).await {
                    Ok(leader) => {
                        tracing::info!(%leader, "leadership transferred to the preferred node");
                    }
                    Err(error) => {
                        tracing::info!(%node, error = %ErrorChain(&error), "failed to transfer leadership to the preferred node");
                    }
                }
            }
        }
    }

    fn eligible(&self, presence: &Presence) -> Option<NodeId> {
        let mut current =
            presence.preferred().into_iter().filter(|node| !self.transfer.is_stale(*node));
        current.find(|node| self.transfer.check_target(*node).is_ok())
    }
}

/// Tracks how long a node has been eligible, and the last transfer attempt.
#[derive(Debug, Default)]
struct TransferThrottle {
    eligible: Option<(NodeId, Instant)>,
    tried: Option<Instant>,
}

impl TransferThrottle {
    /// The node to transfer leadership to now, given the currently eligible one.
    fn choose(&mut self, eligible: Option<NodeId>, now: Instant) -> Option<NodeId> {
        let node = eligible.or_else(|| {
            self.eligible = None;
            None
        })?;
        let since = match self.eligible {
            Some((before, since)) if before == node => since,
            _ => {
                self.eligible = Some((node, now));
                now
            }
        };
        let may_retry = self.tried.is_none_or(|tried| now >= tried + RETRY_INTERVAL);
        if now < since + MIN_ELIGIBLE_TIME || !may_retry {
            return None;
        }
        self.tried = Some(now);
        Some(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_must_be_fit_for_a_while_and_leadership_moves_rarely() {
        let mut throttle = TransferThrottle::default();
        let start = Instant::now();
        let two = Some(NodeId(2));
        assert_eq!(throttle.choose(two, start), None);
        assert_eq!(throttle.choose(None, start + MIN_ELIGIBLE_TIME / 2), None);
        assert_eq!(throttle.choose(two, start + MIN_ELIGIBLE_TIME), None, "it was away in between");
        let eligible = start + 2 * MIN_ELIGIBLE_TIME;
        assert_eq!(throttle.choose(two, eligible), two);
        assert_eq!(throttle.choose(two, eligible + RETRY_INTERVAL / 2), None);
        assert_eq!(throttle.choose(two, eligible + RETRY_INTERVAL), two);
    }

    #[test]
    fn another_preferred_node_begins_anew() {
        let mut throttle = TransferThrottle::default();
        let start = Instant::now();
        assert_eq!(throttle.choose(Some(NodeId(2)), start), None);
        assert_eq!(throttle.choose(Some(NodeId(3)), start + MIN_ELIGIBLE_TIME), None);
        assert_eq!(
            throttle.choose(Some(NodeId(3)), start + 2 * MIN_ELIGIBLE_TIME),
            Some(NodeId(3))
        );
    }
}
