//! Backup requests during other faults. Each makes the node take a snapshot of its state.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::backup_rpc::backup_client::BackupClient;
use proto::backup_rpc::{Begin, TakeRequest, take_request, take_response};
use tokio_stream::wrappers::ReceiverStream;

use super::Tools;
use crate::db::{Cluster, Member};

/// How long a node may take to offer its copy.
const OFFER: Duration = Duration::from_secs(5);
/// Nodes that do not answer are asked again for so long, all together, with this in between.
const STARTS: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(50);
/// Larger than any offer.
const MAX_ANSWER: usize = 64 << 20;

/// Asks every node; how many offered a copy. One that is broken otherwise offers none, and one that has
/// just been started is asked again.
pub(super) async fn of_all(tools: &Arc<Tools>) -> usize {
    let until = Instant::now() + STARTS;
    let mut offered = 0;
    for node in &tools.cluster.nodes {
        let mut has_offered = of(&tools.cluster, node).await;
        while !has_offered && Instant::now() < until {
            tokio::time::sleep(PAUSE).await;
            has_offered = of(&tools.cluster, node).await;
        }
        offered += usize::from(has_offered);
    }
    offered
}

/// Whether a node offers a copy. It is not fetched: what matters is the snapshot that it made.
pub(super) async fn of(cluster: &Cluster, node: &Member) -> bool {
    let offer = tokio::time::timeout(OFFER, offer(cluster, node)).await;
    matches!(offer, Ok(Some(())))
}

async fn offer(cluster: &Cluster, node: &Member) -> Option<()> {
    let channel = cluster.rpc(node).signed_channel();
    let mut client = BackupClient::new(channel).max_decoding_message_size(MAX_ANSWER);
    let (requests, outbound) = tokio::sync::mpsc::channel(1);
    let begin = Begin { broker_name: cluster.broker_name().to_owned(), ..Default::default() };
    let request = TakeRequest { step: Some(take_request::Step::Begin(begin)) };
    requests.send(request).await.ok()?;
    let mut answers = client.take(ReceiverStream::new(outbound)).await.ok()?.into_inner();
    loop {
        match answers.message().await.ok()??.step? {
            take_response::Step::Offer(_) => return Some(()),
            take_response::Step::Busy(_) => {}
            _ => return None,
        }
    }
}
