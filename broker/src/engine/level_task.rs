//! Raises the group's feature level once all its members support a higher one.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use tracing::{debug, info};

use super::{
    broker::Broker,
    commands::{level::RaiseLevel, table::Command},
};

/// Interval between checks.
const INTERVAL: Duration = Duration::from_secs(1);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until dropped.
pub(crate) async fn run(broker: Arc<Broker>) {
    loop {
        if let Some(level) = broker.group.feature_level().filter(|l| *l > broker.view().level()) {
            let raise = Command::RaiseLevel(RaiseLevel { level });
            match broker.propose(&raise, Instant::now() + PROPOSAL_TIMEOUT).await {
                Ok(_) => info!(level, "all replicas are upgraded: feature level raised"),
                // Leadership was lost, or the log is full; the next round retries.
                Err(error) => debug!(%error, level, "feature level not raised"),
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
