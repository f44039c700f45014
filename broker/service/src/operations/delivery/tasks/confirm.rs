//! The leader task that replicates which responses reached their push consumers, so that every
//! later leader renews them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use proto::ErrorChain;
use proto::Timestamp;
use tracing::debug;

use crate::machine::{Command, ConfirmDeliveries, State, UnrenewedResponse};
use crate::operations::delivery::DeliveryOps;
use crate::operations::delivery::in_flight::receipts::Evidence;
use crate::replica::LOOKUP_TIMEOUT;

/// A response is confirmed after one to two intervals. By then a broken connection has been
/// reported, and most messages are acknowledged.
const INTERVAL: Duration = Duration::from_millis(500);
/// A client that has sent no request for this long after a response may be paused, and discard it.
const SILENCE: Duration = Duration::from_secs(15);
/// Covers the rounding of log times, so that a receive call does not count as a later request.
const ROUNDING: Duration = Duration::from_millis(2);
const MAX_CONCURRENT: usize = 64;

/// Runs until dropped.
pub async fn run(ops: Arc<DeliveryOps>) {
    loop {
        let applied = ops.view.log_time();
        tokio::time::sleep(INTERVAL).await;
        let responses = ops.view.list_deliveries(State::unrenewed_responses);
        ops.receipts().retain(&responses);
        ops.last_attempts().expire(Instant::now());

        let commands = stream::iter(plan(&ops, responses, applied));
        commands.for_each_concurrent(MAX_CONCURRENT, |command| propose(&ops, command)).await;
    }
}

/// The commands for the responses that were made up to the log time `until`.
fn plan(
    ops: &DeliveryOps,
    mut responses: Vec<UnrenewedResponse>,
    until: Timestamp,
) -> Vec<ConfirmDeliveries> {
    let in_transit = ops.deliveries_in_transit();
    responses.retain(|response| response.since <= until && !in_transit.contains(&response.id));
    let by_client = responses
        .chunk_by(|a, b| (&a.client, &a.group, &a.topic) == (&b.client, &b.group, &b.topic));
    let chunks = by_client.flat_map(|all| all.chunks(ConfirmDeliveries::MAX_IDS));
    chunks.filter_map(|chunk| command(ops, chunk)).collect()
}

fn command(ops: &DeliveryOps, responses: &[UnrenewedResponse]) -> Option<ConfirmDeliveries> {
    let UnrenewedResponse { group, topic, client, .. } = responses.first()?.clone();
    let (elected, disconnected) = ops.cutoffs_of(&client);
    let now = ops.view.now();
    let idle = ops.clients.registry().last_seen(&client).map(|at| at.elapsed() + ROUNDING);
    let mut received = BTreeSet::new();
    let mut in_use = BTreeSet::new();
    for response in responses {
        let age = now.since(response.since);
        let has_called_since = idle.is_some_and(|idle| idle <= age);
        // Only the leader that made a response can recognize the repeat of its call.
        if !has_called_since && age >= SILENCE && response.since < elected {
            ops.receipts().distrust(response.id);
        }
        match ops.receipts().assess(response, elected, disconnected) {
            Evidence::Intact if has_called_since => received.insert(response.id),
            Evidence::InUse => in_use.insert(response.id),
            Evidence::Intact | Evidence::None => continue,
        };
    }
    let is_needed = !received.is_empty() || !in_use.is_empty();
    is_needed.then_some(ConfirmDeliveries { group, topic, client, received, in_use })
}

async fn propose(ops: &DeliveryOps, command: ConfirmDeliveries) {
    let parts = Command::ConfirmDeliveries(command).encode();
    if let Err(error) = ops.replica.submit(parts, Instant::now() + LOOKUP_TIMEOUT).await {
        debug!(error = %ErrorChain(&error), "failed to confirm deliveries; will retry");
    }
}
