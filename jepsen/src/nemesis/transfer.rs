//! Repeated leadership transfers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use proto::admin::TransferLeaderRequest;
use rand::RngExt;
use rand::rngs::StdRng;

use super::Tools;
use crate::client::Rpc;

/// The interval between the transfers of a storm, in ms.
const STORM_INTERVAL_MS: std::ops::Range<u64> = 100..400;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Requests random transfers for `lasts_ms`. Refusals are expected: the fault is the frequency of
/// the requests.
pub(super) async fn storm(tools: &Arc<Tools>, lasts_ms: u64, random: &mut StdRng) -> Result<()> {
    let since = Instant::now();
    while since.elapsed() < Duration::from_millis(lasts_ms) {
        let nodes = &tools.cluster.nodes;
        let via = random.random_range(0..nodes.len());
        let wanted = random.random_range(0..nodes.len());
        let rpc = tools.cluster.rpc(&nodes[via]);
        let node_id = nodes[wanted].id();
        transfer_to(&rpc, tools.cluster.broker_name(), node_id).await;
        tokio::time::sleep(Duration::from_millis(random.random_range(STORM_INTERVAL_MS))).await;
    }
    Ok(())
}

/// Transfers leadership to a node, with retries. Returns false on timeout.
pub(super) async fn make_leader(tools: &Tools, index: usize, timeout: Duration) -> bool {
    let since = Instant::now();
    while since.elapsed() < timeout {
        if tools.watch.leader().is_some_and(|(leader, _)| leader == index) {
            return true;
        }
        let node = &tools.cluster.nodes[index];
        transfer_to(&tools.cluster.rpc(node), tools.cluster.broker_name(), node.id()).await;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    false
}

/// Requests one transfer to `node_id`, and returns whether it succeeded.
pub(crate) async fn transfer_to(rpc: &Rpc, broker_name: &str, node_id: u64) -> bool {
    let request = TransferLeaderRequest { broker_name: broker_name.to_owned(), node_id };
    let mut admin = rpc.signed_admin();
    let response = tokio::time::timeout(REQUEST_TIMEOUT, admin.transfer_leader(request)).await;
    matches!(response, Ok(Ok(done)) if done.get_ref().error.is_none())
}
