//! Transfers leadership to a replica with space while this node's disk is full, so that the group
//! accepts messages as long as a majority can.

use std::{sync::Arc, time::Duration};

use tracing::{debug, info};

use crate::engine::Broker;

/// Interval between checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until dropped.
pub(super) async fn run(broker: Arc<Broker>) {
    let own = broker.group.status().node_id;
    loop {
        for successor in broker.disk().successors_of(own) {
            match broker.group.transfer_leader(Some(successor)).await {
                Ok(leader) => {
                    info!(%leader, "the disk is full: leadership transferred");
                    break;
                }
                // The candidate may be drained, or a replacement that has the most space but lags.
                Err(error) => debug!(%error, %successor, "failed to transfer leadership"),
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
