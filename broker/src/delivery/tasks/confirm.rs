//! The leader task that replicates which responses reached their push consumers, so that every
//! later leader renews them.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use proto::Timestamp;
use tracing::debug;

use crate::{
    delivery::{
        commands::confirm::ConfirmDeliveries, ops::receipts::Evidence,
        state::confirm::UnrenewedResponse,
    },
    engine::{Added, Broker, State, broker::LOOKUP_TIMEOUT, commands::level},
};

/// A response is confirmed after one to two intervals. By then a broken connection has been
/// reported, and most messages are acknowledged.
const INTERVAL: Duration = Duration::from_millis(500);
/// The same for a client that has sent no request since the response.
const IDLE_CLIENT_DELAY: Duration = Duration::from_secs(15);
/// Covers the rounding of log times, so that a receive call does not count as a later request.
const ROUNDING: Duration = Duration::from_millis(2);
const MAX_CONCURRENT: usize = 64;

/// Runs until dropped.
pub(crate) async fn run(broker: Arc<Broker>) {
    loop {
        let applied = broker.view().log_time();
        tokio::time::sleep(INTERVAL).await;
        let responses = broker.view().read(State::unrenewed_responses);
        broker.receipts().retain(&responses);
        if broker.view().level() >= level::CONFIRMED_DELIVERIES {
            let commands = stream::iter(plan(&broker, responses, applied));
            commands.for_each_concurrent(MAX_CONCURRENT, |it| propose(&broker, it)).await;
        }
    }
}

/// The commands for the responses that were made up to the log time `until`.
fn plan(
    broker: &Broker,
    mut responses: Vec<UnrenewedResponse>,
    until: Timestamp,
) -> Vec<ConfirmDeliveries> {
    let in_transit = broker.deliveries_in_transit();
    responses.retain(|it| it.since <= until && !in_transit.contains(&it.id));
    let by_client = responses
        .chunk_by(|a, b| (&a.client, &a.group, &a.topic) == (&b.client, &b.group, &b.topic));
    let chunks = by_client.flat_map(|all| all.chunks(ConfirmDeliveries::MAX_IDS));
    chunks.filter_map(|chunk| command(broker, chunk)).collect()
}

fn command(broker: &Broker, responses: &[UnrenewedResponse]) -> Option<ConfirmDeliveries> {
    let UnrenewedResponse { group, topic, client, .. } = responses.first()?.clone();
    let (cutoffs, now) = (broker.cutoffs_of(&client), broker.view().now());
    let idle = broker.clients().last_seen(&client).map(|at| at.elapsed() + ROUNDING);
    let delay = idle.map_or(IDLE_CLIENT_DELAY, |idle| idle.min(IDLE_CLIENT_DELAY));
    let (mut received, mut in_use) = (BTreeSet::new(), BTreeSet::new());
    for response in responses {
        match broker.receipts().assess(response, cutoffs) {
            Evidence::Intact if now.since(response.since) >= delay => received.insert(response.id),
            Evidence::InUse => in_use.insert(response.id),
            Evidence::Intact | Evidence::None => continue,
        };
    }
    let is_needed = !received.is_empty() || !in_use.is_empty();
    is_needed.then_some(ConfirmDeliveries { group, topic, client, received, in_use })
}

async fn propose(broker: &Broker, command: ConfirmDeliveries) {
    let parts = Added::ConfirmDeliveries(command).encode();
    if let Err(error) = broker.submit(parts, Instant::now() + LOOKUP_TIMEOUT).await {
        debug!(%error, "failed to confirm deliveries; will retry");
    }
}
