//! Records the leader's counts in the log at intervals.

use std::{sync::Arc, time::Duration};

use crate::engine::Broker;

/// The pause for each command, which bounds their share of the log. The counts of one pause are
/// lost if the leader dies.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until dropped.
pub(crate) async fn run(broker: Arc<Broker>) {
    broker.forget_pending_traffic();
    let mut commands = 1;
    loop {
        tokio::time::sleep(INTERVAL * commands).await;
        commands = broker.record_traffic().await.max(1);
    }
}
