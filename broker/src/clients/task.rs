//! The leader task that expires timed-out clients and releases their deliveries.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use tracing::info;

use crate::engine::Broker;

const INTERVAL: Duration = Duration::from_secs(5);

/// Checks for timed-out clients until dropped.
pub(crate) async fn expire(broker: Arc<Broker>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        broker.classic.expire(Instant::now());
        let departed = broker.clients().expire(Instant::now());
        for gone in departed {
            info!(client = %gone.client, "client timed out");
            if let Some(group) = gone.group {
                broker.release(gone.client, group);
            }
        }
    }
}
