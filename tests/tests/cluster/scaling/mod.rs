//! Cost follows the change, not the number of topics, and nothing grows under churn.

mod connections;
mod metrics;
mod routes;

use proto::admin::{ChangeRequest, change_request::Change};
use tests::cluster::ELECTION;
use tests::{Cluster, eventually};

async fn apply(cluster: &Cluster, change: Change) {
    let request = ChangeRequest { change: Some(change) };
    eventually("the change is applied", ELECTION, async || {
        let response = cluster.leader().await.0.rpc().admin().change(request.clone()).await;
        let error = response.map_err(|status| status.to_string())?.into_inner().error;
        error.map_or(Ok(()), |error| Err(error.message))
    })
    .await;
}
