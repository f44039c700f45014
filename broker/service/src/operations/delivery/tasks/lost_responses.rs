//! The leader task that releases the messages of responses lost with their access point.

use std::{sync::Arc, time::Duration};

use crate::operations::delivery::DeliveryOps;

const INTERVAL: Duration = Duration::from_millis(500);

/// Checks for lost access points until dropped.
pub async fn run(ops: Arc<DeliveryOps>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        ops.release_lost_responses();
    }
}
