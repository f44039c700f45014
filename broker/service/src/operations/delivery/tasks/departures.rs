//! The leader task that releases the ordered messages of classic POP consumers that have shut down.
//!
//! Such a consumer answers nothing more, and each of those messages would hold up its message group for
//! its whole invisible duration.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use proto::ErrorChain;
use tracing::debug;

use crate::machine::{Handle, InFlightAt};
use crate::operations::clients::Departure;
use crate::operations::delivery::DeliveryOps;
use crate::replica::SubscriptionKey;

const INTERVAL: Duration = Duration::from_secs(2);
/// The time that a consumer's handlers get to end.
const RELEASE_DELAY: Duration = Duration::from_secs(3);
/// Java's last pops stay open for 15 s, and may still get messages.
const WATCH_TIME: Duration = Duration::from_secs(20);
/// Maximum concurrent releases.
const MAX_CONCURRENT: usize = 64;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Releases until dropped.
pub async fn run(ops: Arc<DeliveryOps>) {
    let mut recent = Vec::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        recent.extend(ops.clients.classic.take_departures());

        for departure in &recent {
            if departure.at.elapsed() >= RELEASE_DELAY
                && !ops.clients.classic.is_still_member(departure)
            {
                release(&ops, departure).await;
            }
        }
        recent.retain(|departure| departure.at.elapsed() < WATCH_TIME);
    }
}

async fn release(ops: &DeliveryOps, departure: &Departure) {
    for to in &departure.consumer.subscriptions {
        let (Ok(group), Ok(topic)) = (departure.consumer.group.parse(), to.topic.parse()) else {
            continue;
        };

        let subscription = SubscriptionKey { group, topic };
        let held = unanswered(ops, &subscription, &departure.process);
        let release_one = |held| make_visible(ops, &subscription, held);
        stream::iter(held).for_each_concurrent(MAX_CONCURRENT, release_one).await;
    }
}

/// The ordered deliveries of a client, without those that it has failed: they keep their back-off.
fn unanswered(ops: &DeliveryOps, subscription: &SubscriptionKey, client: &str) -> Vec<InFlightAt> {
    let Some(invisible) = ops.reservations.classic_invisible(subscription) else {
        return Vec::new();
    };

    // The in-flight limits bound them.
    let SubscriptionKey { group, topic } = subscription;
    let mut held = ops.view.in_flight(group, Some(topic), usize::MAX).unwrap_or_default();
    held.retain(|InFlightAt { client: holder, delivery, .. }| {
        let is_ordered = delivery.order.is_some() && delivery.attempt > 0;
        holder.as_str() == client && is_ordered && delivery.due == delivery.since.plus(invisible)
    });
    held
}

async fn make_visible(ops: &DeliveryOps, subscription: &SubscriptionKey, held: InFlightAt) {
    let handle = Handle { queue: held.queue, offset: held.offset, delivery: held.delivery.id };
    let group = subscription.group.clone();
    let deadline = Instant::now() + PROPOSAL_TIMEOUT;

    ops.clients.released.add(held.client);
    if let Err(error) = ops.move_due(group, held.topic, handle, Duration::ZERO, deadline).await {
        // The next round tries again.
        debug!(error = %ErrorChain(&error), "failed to release a departed consumer's message");
    }
}
