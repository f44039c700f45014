//! Backup requests during other faults. Each makes the node take a snapshot of its state.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::backup_rpc::backup_client::BackupClient;
use proto::backup_rpc::{Begin, TakeRequest, take_request, take_response};
use tokio_stream::wrappers::ReceiverStream;

use super::Tools;
use crate::db::{Cluster, Member};

const OFFER_TIMEOUT: Duration = Duration::from_secs(5);
/// Unresponsive nodes are retried for this long in total.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Larger than any offer.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// Requests a backup from every node, and returns how many offered one. A node impaired by another
/// fault offers none, and one that has just started is retried.
pub(super) async fn request_from_all(tools: &Arc<Tools>) -> usize {
    let until = Instant::now() + RETRY_TIMEOUT;
    let mut offered = 0;
    for node in &tools.cluster.nodes {
        let mut has_offered = request_from(&tools.cluster, node).await;
        while !has_offered && Instant::now() < until {
            tokio::time::sleep(RETRY_INTERVAL).await;
            has_offered = request_from(&tools.cluster, node).await;
        }
        offered += usize::from(has_offered);
    }
    offered
}

/// Whether a node offers a backup. It is not downloaded: only the snapshot that it causes matters.
pub(super) async fn request_from(cluster: &Cluster, node: &Member) -> bool {
    let offer = tokio::time::timeout(OFFER_TIMEOUT, offer(cluster, node)).await;
    matches!(offer, Ok(Some(())))
}

async fn offer(cluster: &Cluster, node: &Member) -> Option<()> {
    let channel = cluster.rpc(node).signed_channel();
    let mut client = BackupClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
    let (requests, outbound) = tokio::sync::mpsc::channel(1);
    let begin = Begin { broker_name: cluster.broker_name().to_owned(), ..Default::default() };
    let request = TakeRequest { step: Some(take_request::Step::Begin(begin)) };
    requests.send(request).await.ok()?;
    let mut responses = client.take(ReceiverStream::new(outbound)).await.ok()?.into_inner();
    loop {
        match responses.message().await.ok()??.step? {
            take_response::Step::Offer(_) => return Some(()),
            take_response::Step::Busy(_) => {}
            _ => return None,
        }
    }
}
