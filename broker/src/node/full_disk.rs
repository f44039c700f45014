//! Transfers leadership to a replica with space while this node's disk is full, so that the group
//! accepts messages as long as a majority can.

use std::{sync::Arc, time::Duration};

use proto::ErrorChain;
use tracing::{debug, info};

use crate::operations::Broker;

/// Interval between checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Successive checks that must find successors before the next one acts. Equal disks fill together,
/// and another replica's report is up to 3 s old. A transfer to a full replica helps nobody, and leaves
/// the sends in flight with an unknown outcome, because the new leader refuses their retries.
const CONFIRMATIONS: u32 = 4;

/// Runs until dropped.
pub(super) async fn run(broker: Arc<Broker>) {
    let own = broker.replica.group.status().node_id;
    let mut checks: u32 = 0;
    loop {
        let successors = broker.replica.disk().successors_of(own);
        checks = if successors.is_empty() { 0 } else { checks.saturating_add(1) };
        for successor in successors.into_iter().filter(|_| checks > CONFIRMATIONS) {
            match broker.replica.group.transfer_leader(Some(successor)).await {
                Ok(leader) => {
                    info!(%leader, "the disk is full: leadership transferred");
                    break;
                }
                // The candidate may be drained, or a replacement that has the most space but lags.
                Err(error) => {
                    debug!(error = %ErrorChain(&error), %successor, "failed to transfer leadership");
                }
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
