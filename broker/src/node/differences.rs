//! Compares the builds and settings of this broker group's replicas, for the metrics and the log.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use gateway_core::AdminFanout;
use proto::admin::{
    DescribeReplicasRequest, ReplicaComparison, ReplicaDifference, admin_server::Admin,
};
use proto::differences;
use tokio::time::sleep;
use tonic::Request;
use tracing::{info, warn};

use super::advertised::AddressCheck;
use crate::operations::Broker;

/// The time that a starting node gets to learn its peers' addresses.
const FIRST_DELAY: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_secs(10);

/// Runs until dropped, on every replica. `listener` is the address of its first listener.
pub(super) async fn run(broker: Arc<Broker>, admin: AdminFanout, listener: SocketAddr) {
    let mut addresses = AddressCheck::new(listener);
    let mut previous = Vec::new();
    sleep(FIRST_DELAY).await;
    loop {
        let request = DescribeReplicasRequest { broker_name: broker.name().to_string() };
        let response = admin.describe_replicas(Request::new(request)).await;

        // A node that waits to be added may not know its broker group yet.
        if let Some(mut comparison) =
            response.ok().and_then(|response| response.into_inner().groups.pop())
        {
            keep_unverified(&previous, &mut comparison);
            broker.replica.metrics.differences.update(&comparison);
            log_changes(&previous, &comparison.differences);
            addresses.update(&broker, &comparison).await;
            previous = comparison.differences;
        }
        sleep(INTERVAL).await;
    }
}

/// Keeps an earlier difference if one of its values belongs only to replicas that do not respond.
fn keep_unverified(previous: &[ReplicaDifference], comparison: &mut ReplicaComparison) {
    let silent = comparison.replicas.iter().filter(|replica| replica.build.is_none());
    let silent: Vec<u64> = silent.map(|replica| replica.node_id).collect();
    for difference in previous {
        let mut values = difference.values.iter();
        if values.any(|value| value.node_ids.iter().all(|id| silent.contains(id)))
            && comparison.differences.iter().all(|listed| listed.setting != difference.setting)
        {
            comparison.differences.push(difference.clone());
        }
    }
}

fn log_changes(previous: &[ReplicaDifference], current: &[ReplicaDifference]) {
    for new in current.iter().filter(|difference| !previous.contains(difference)) {
        let difference = differences::describe(new);
        warn!("the broker group may behave differently under another leader: {difference}");
    }
    if current.is_empty() && !previous.is_empty() {
        info!("the replicas no longer differ in their builds or settings");
    }
}
