//! Passes the classic clients of stopped access points from one leader to the next. Without them, a
//! rolling restart would leave a consumer without a subscription until its next heartbeat.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use gateway_core::SuccessionClient;
use proto::ErrorChain;
use proto::clock::millis;
use proto::hop_rpc::InheritClientsRequest;
use tracing::debug;

use super::ClientOps;
use super::classic_registry::Orphans;

/// Covers an election.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

impl ClientOps {
    pub(crate) fn inherit(&self, request: InheritClientsRequest) {
        let remaining = Duration::from_millis(request.remaining_ms);
        let orphans = Orphans { clients: request.clients, remaining };
        self.classic.inherit(request.id, orphans, self.replica.settings.clients);
    }
}

/// Runs on every replica, until dropped.
pub async fn run(ops: Arc<ClientOps>, leader: SuccessionClient) {
    let mut left = ops.classic.orphans.subscribe();
    while left.wait_for(|orphans| !orphans.is_empty()).await.is_ok() {
        let orphans = ops.classic.orphans.send_replace(Vec::new());
        join_all(orphans.into_iter().map(|orphans| pass_on(&ops, &leader, orphans))).await;
    }
}

async fn pass_on(ops: &ClientOps, leader: &SuccessionClient, orphans: Orphans) {
    let name = ops.replica.name();
    let request = InheritClientsRequest {
        broker_name: name.to_string(),
        id: rand::random(),
        clients: orphans.clients,
        remaining_ms: millis(orphans.remaining),
    };
    // A leader also clears its table when its term begins.
    if ops.replica.is_leader() {
        return ops.inherit(request);
    }
    if let Err(error) = leader.inherit_clients(name, request, Instant::now() + CALL_TIMEOUT).await {
        debug!(error = %ErrorChain(&error), "classic clients not passed on; they register with their next heartbeat");
    }
}
