//! Compares the builds and settings of this broker group's replicas, for the metrics and the log.

use std::{sync::Arc, time::Duration};

use gateway::{AdminFanout, RemoteDirectory};
use proto::admin::{DescribeReplicasRequest, admin_server::Admin};
use proto::internal::differences;
use tokio::time::sleep;
use tonic::Request;
use tracing::{info, warn};

use crate::operations::Broker;

/// The time that a starting node gets to learn its peers' addresses.
const FIRST_DELAY: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_secs(10);

/// Runs until dropped, on every replica.
pub(super) async fn run(broker: Arc<Broker>, admin: AdminFanout<Arc<RemoteDirectory>>) {
    let mut logged = Vec::new();
    sleep(FIRST_DELAY).await;
    loop {
        let mut request = DescribeReplicasRequest::default();
        request.broker_name = broker.name().to_string();
        let response = admin.describe_replicas(Request::new(request)).await;
        // A node that waits to be added may not know its broker group yet.
        if let Some(comparison) = response.ok().and_then(|it| it.into_inner().groups.pop()) {
            broker.replica.metrics.differences.update(&comparison);
            for new in comparison.differences.iter().filter(|it| !logged.contains(*it)) {
                let difference = differences::describe(new);
                warn!("the broker group may behave differently under another leader: {difference}");
            }
            let all_known = comparison.replicas.iter().all(|it| it.problem.is_empty());
            if !comparison.differences.is_empty() {
                logged = comparison.differences;
            } else if all_known && !logged.is_empty() {
                info!("all replicas have the same build and settings again");
                logged.clear();
            }
        }
        sleep(INTERVAL).await;
    }
}
