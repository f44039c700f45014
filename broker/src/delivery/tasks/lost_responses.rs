//! The leader task that releases the messages of responses lost with their access point.

use std::{sync::Arc, time::Duration};

use crate::engine::Broker;

const INTERVAL: Duration = Duration::from_millis(500);

/// Checks for lost access points until dropped.
pub(crate) async fn run(broker: Arc<Broker>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        broker.release_lost_responses();
    }
}
