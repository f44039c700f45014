//! Transfers leadership to a preferred leader.
//!
//! The transfer is delayed, because a flapping preferred node would otherwise cost the group its
//! leader each time. The node must stay eligible for a while, and attempts are rate-limited.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::local::Local;
use crate::network::presence::Presence;
use crate::transfer::Transfer;
use crate::{NodeId, Role};

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long a preferred node must stay eligible.
const FIT_FOR: Duration = Duration::from_secs(5);
/// Minimum time between two attempts by one leader.
const PAUSE: Duration = Duration::from_secs(30);

/// Runs on every node, but acts only on a leader that is not preferred itself.
pub(crate) struct Preference {
    pub(crate) transfer: Transfer,
    pub(crate) role: watch::Receiver<Role>,
    pub(crate) local: Arc<Local>,
}

impl Preference {
    pub(crate) async fn run(self) {
        let mut looks = interval(LOOK_EVERY);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut patience = Patience::default();
        loop {
            looks.tick().await;
            let leads = self.role.borrow().is_leader();
            let fit = if leads && !self.local.is_preferred() {
                self.fit(&self.transfer.presence)
            } else {
                None
            };
            if let Some(node) = patience.choose(fit, Instant::now()) {
                match self.transfer.hand_over(Some(node)).await {
                    Ok(leader) => {
                        tracing::info!(%leader, "leadership transferred to the preferred node");
                    }
                    Err(error) => {
                        tracing::info!(%node, %error, "failed to transfer leadership to the preferred node");
                    }
                }
            }
        }
    }

    fn fit(&self, presence: &Presence) -> Option<NodeId> {
        presence.preferred().into_iter().find(|node| self.transfer.check(*node).is_ok())
    }
}

/// Tracks how long a node has been eligible, and the last transfer attempt.
#[derive(Debug, Default)]
struct Patience {
    fit: Option<(NodeId, Instant)>,
    tried: Option<Instant>,
}

impl Patience {
    /// The node to transfer leadership to now, given the currently eligible one.
    fn choose(&mut self, fit: Option<NodeId>, now: Instant) -> Option<NodeId> {
        let node = fit.or_else(|| {
            self.fit = None;
            None
        })?;
        let since = match self.fit {
            Some((before, since)) if before == node => since,
            _ => {
                self.fit = Some((node, now));
                now
            }
        };
        let rested = self.tried.is_none_or(|tried| now >= tried + PAUSE);
        if now < since + FIT_FOR || !rested {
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
        let mut patience = Patience::default();
        let start = Instant::now();
        let two = Some(NodeId(2));
        assert_eq!(patience.choose(two, start), None);
        assert_eq!(patience.choose(None, start + FIT_FOR / 2), None);
        assert_eq!(patience.choose(two, start + FIT_FOR), None, "it was away in between");
        let fit = start + 2 * FIT_FOR;
        assert_eq!(patience.choose(two, fit), two);
        assert_eq!(patience.choose(two, fit + PAUSE / 2), None);
        assert_eq!(patience.choose(two, fit + PAUSE), two);
    }

    #[test]
    fn another_preferred_node_begins_anew() {
        let mut patience = Patience::default();
        let start = Instant::now();
        assert_eq!(patience.choose(Some(NodeId(2)), start), None);
        assert_eq!(patience.choose(Some(NodeId(3)), start + FIT_FOR), None);
        assert_eq!(patience.choose(Some(NodeId(3)), start + 2 * FIT_FOR), Some(NodeId(3)));
    }
}
