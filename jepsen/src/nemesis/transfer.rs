//! Repeated leadership transfers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use proto::admin::TransferLeaderRequest;
use rand::RngExt;
use rand::rngs::StdRng;

use super::Tools;
use crate::client::Rpc;

/// Between two requests, in ms.
const PAUSE: std::ops::Range<u64> = 100..400;
/// Between two requests for one leader.
const AGAIN: Duration = Duration::from_millis(200);
/// How long one request may take.
const ANSWER: Duration = Duration::from_secs(2);

/// Asks for another leader for so long. A request that is refused is part of life: the fault is
/// that many are asked for.
pub(super) async fn storm(tools: &Arc<Tools>, lasts_ms: u64, random: &mut StdRng) -> Result<()> {
    let since = Instant::now();
    while since.elapsed() < Duration::from_millis(lasts_ms) {
        let nodes = &tools.cluster.nodes;
        let (asked, wanted) =
            (random.random_range(0..nodes.len()), random.random_range(0..nodes.len()));
        to(&tools.cluster.rpc(&nodes[asked]), tools.cluster.broker_name(), nodes[wanted].id())
            .await;
        tokio::time::sleep(Duration::from_millis(random.random_range(PAUSE))).await;
    }
    Ok(())
}

/// Hands the leadership to a node; whether it leads within `patience`.
pub(super) async fn hand_to(tools: &Tools, place: usize, patience: Duration) -> bool {
    let since = Instant::now();
    while since.elapsed() < patience {
        if tools.watch.leader().is_some_and(|(leader, _)| leader == place) {
            return true;
        }
        let node = &tools.cluster.nodes[place];
        to(&tools.cluster.rpc(node), tools.cluster.broker_name(), node.id()).await;
        tokio::time::sleep(AGAIN).await;
    }
    false
}

/// Asks for a leader by its id; whether it now leads.
pub(crate) async fn to(rpc: &Rpc, broker_name: &str, node_id: u64) -> bool {
    let request = TransferLeaderRequest { broker_name: broker_name.to_owned(), node_id };
    let mut admin = rpc.signed_admin();
    let answer = tokio::time::timeout(ANSWER, admin.transfer_leader(request)).await;
    matches!(answer, Ok(Ok(done)) if done.get_ref().error.is_none())
}
