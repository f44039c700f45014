//! Raises the group's feature level above the floor, once all its members support a higher one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::ErrorChain;
use tracing::{debug, info};

use super::Replica;
use crate::{machine::Command, machine::base::level::RaiseLevel};

/// Interval between checks.
const INTERVAL: Duration = Duration::from_secs(1);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until dropped.
pub async fn run(ops: Arc<Replica>) {
    loop {
        if let Some(level) = ops.group.feature_level().filter(|l| *l > ops.view.level()) {
            let raise = Command::RaiseLevel(RaiseLevel { level });
            match ops.propose(&raise, Instant::now() + PROPOSAL_TIMEOUT).await {
                Ok(_) => info!(level, "all replicas are upgraded: feature level raised"),
                // Leadership was lost, or the log is full; the next round retries.
                Err(error) => {
                    debug!(error = %ErrorChain(&error), level, "feature level not raised");
                }
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
