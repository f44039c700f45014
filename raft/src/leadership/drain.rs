//! Draining a node for maintenance: it transfers leadership away and starts no elections.
//!
//! The flag belongs to the running process, so the restart that usually ends maintenance clears it.
//! Peers learn of it, and do not transfer leadership to a drained node. The node still votes and
//! replicates, so draining does not affect safety. Nor does it leave the group without a leader: a
//! drained node does start an election if the leader has died and no other voter has as long a log,
//! or if there has been no leader for a while. It transfers leadership again as soon as another
//! node can take over.

use std::sync::Arc;
use std::time::Duration;

use proto::ErrorChain;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::suspect::SuspectFlag;
use super::transfer::{LeaderTransfer, TransferError};
use crate::Role;
use crate::replica::local::DrainFlag;
use crate::standby::standing::RegionState;

/// Interval at which a drained node checks whether it leads, or the group has no leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// After this long without a leader, a drained node starts elections.
const LEADERLESS_MAX: Duration = Duration::from_secs(5);

/// Why a leader cannot be drained.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DrainError {
    #[error("this node does not belong to a group yet")]
    NoGroup,
    #[error("no other node can take over leadership")]
    NotHandedOver(#[from] TransferError),
}

/// Moves leadership away from this node while it is drained, and switches its elections on and off.
pub(crate) struct DrainMonitor {
    pub(crate) drain: Arc<DrainFlag>,
    pub(crate) transfer: LeaderTransfer,
    pub(crate) suspect_flag: Arc<SuspectFlag>,
    pub(crate) regions: Arc<RegionState>,
    pub(crate) role: watch::Receiver<Role>,
}

impl DrainMonitor {
    pub(crate) async fn run(self) {
        let mut ticks = interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut led_at = Instant::now();
        let mut elections_enabled = true;
        loop {
            ticks.tick().await;
            let role = *self.role.borrow();
            let now = Instant::now();
            // The role keeps naming a dead leader, because this node's vote is still for it.
            let leads = |leader| role.is_leader() || self.transfer.presence.is_alive(leader);
            if role.leader.is_some_and(leads) {
                led_at = now;
            }
            let drained = self.drain.is_on();
            if drained && role.is_leader() && self.transfer.best_target().is_some() {
                match self.transfer.transfer_to(None).await {
                    Ok(leader) => tracing::info!(%leader, "drained: leadership transferred"),
                    Err(error) => {
                        tracing::warn!(error = %ErrorChain(&error), "drained, but still the leader");
                    }
                }
            }
            let may_stand = !drained || now >= led_at + LEADERLESS_MAX;
            // A node that may have lost entries enables elections once it has caught up.
            if self.suspect_flag.is_suspect() {
                continue;
            }
            self.transfer.raft.runtime_config().elect(may_stand && self.regions.may_campaign());
            if may_stand != elections_enabled {
                elections_enabled = may_stand;
                tracing::info!(drained, enabled = may_stand, "automatic elections switched");
            }
        }
    }
}
