//! Feeds the voters' wall clocks into group time, and moves leadership away from a wrong clock.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use proto::ErrorChain;
use proto::Timestamp;
use proto::clock::{millis, wall_now};
use tokio::time::{sleep, timeout};

use super::LogClock;
use super::quorum::{Readings, TOLERANCE, distance};
use crate::NodeId;
use crate::leadership::transfer::LeaderTransfer;
use crate::log::view::LogView;
use crate::replica::local::LocalNode;

const UPDATE_INTERVAL: Duration = Duration::from_millis(250);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A clock that differs from group time by more than this, at two checks in a row, is wrong.
const MAX_SKEW: Duration = Duration::from_secs(2);
const TRANSFER_PAUSE: Duration = Duration::from_secs(10);

pub(crate) struct ClockMonitor {
    pub(crate) clock: Arc<LogClock>,
    pub(crate) log: Arc<LogView>,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) transfer: LeaderTransfer,
}

impl ClockMonitor {
    pub(crate) async fn run(self) {
        tokio::join!(self.update(), self.check());
    }

    fn voters(&self) -> Vec<NodeId> {
        let metrics = self.transfer.raft.server_metrics();
        metrics.borrow_watched().membership_config.voter_ids().map(NodeId).collect()
    }

    async fn update(&self) {
        let mut role = self.transfer.role.subscribe();
        loop {
            let voters = self.voters();
            let own = wall_now();
            let peers = voters.iter().filter(|node| **node != self.local.node);
            let readings = Readings {
                own: voters.contains(&self.local.node).then_some(own),
                peers: peers.filter_map(|node| self.transfer.presence.clock(*node)).collect(),
                voters: voters.len(),
            };
            self.clock.update(&readings, Timestamp(self.log.last_stamp()));
            // The first leader of a group needs the time at once.
            let _ = timeout(UPDATE_INTERVAL, role.changed()).await;
        }
    }

    async fn check(&self) {
        let mut failed_checks = 0_u32;
        loop {
            sleep(CHECK_INTERVAL).await;
            let skew = self.clock.skew();
            failed_checks = if skew > MAX_SKEW { failed_checks.saturating_add(1) } else { 0 };
            let wrong = failed_checks >= 2;
            match (self.local.set_clock_wrong(wrong), wrong) {
                (false, true) => tracing::warn!(
                    skew_ms = millis(skew),
                    "wall clock disagrees with the quorum; using the quorum's time and avoiding leadership"
                ),
                (true, false) => tracing::info!("wall clock agrees with the quorum again"),
                _ => {}
            }
            if wrong && let Some(node) = self.successor() {
                if let Err(error) = self.transfer.transfer_to(Some(node)).await {
                    tracing::warn!(error = %ErrorChain(&error), "failed to transfer leadership to a node with a correct clock");
                }
                sleep(TRANSFER_PAUSE).await;
            }
        }
    }

    /// A voter with a correct clock that can take over; `None` unless this node is the leader.
    fn successor(&self) -> Option<NodeId> {
        self.voters().into_iter().find(|node| {
            let time = self.transfer.presence.clock(*node);
            time.is_some_and(|time| distance(time, self.clock.wall()) <= TOLERANCE)
                && self.transfer.check_target(*node).is_ok()
        })
    }
}
