//! Logs when a consumer group reaches an in-flight limit, and when it recovers.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tracing::{info, warn};

use crate::{machine::base::limits, operations::delivery::DeliveryOps};

const INTERVAL: Duration = Duration::from_secs(5);

/// Runs until dropped.
pub async fn run(ops: Arc<DeliveryOps>) {
    let mut before = BTreeSet::new();
    loop {
        let at_limit = ops
            .view
            .list_deliveries(|state, group| state.is_group_at_limit(group).then(|| group.clone()));
        let now = BTreeSet::from_iter(at_limit);

        for group in now.difference(&before) {
            warn!(
                %group,
                deliveries_per_queue = limits::IN_FLIGHT_PER_QUEUE,
                records_per_group = limits::IN_FLIGHT_PER_GROUP,
                "consumer group reached an in-flight limit; it gets no new messages until it acknowledges some"
            );
        }
        for group in before.difference(&now) {
            info!(%group, "consumer group is below its in-flight limits again");
        }
        before = now;
        tokio::time::sleep(INTERVAL).await;
    }
}
