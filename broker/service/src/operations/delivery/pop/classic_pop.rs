//! Pops of classic consumers: the deliveries of gRPC, with bodies as they were sent.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::classic::{Pop, Stored};
use proto::{QueueId, limits};

use super::durations::invisible_duration;
use crate::operations::delivery::DeliveryOps;
use crate::operations::delivery::plan::skipped::Skipped;
use crate::operations::messages::{Body, ReceiveRequest};
use crate::operations::pull::pulling_time;
use crate::replica::{Error, SubscriptionKey};

/// Java asks for as little as 5 s, which is below the default of `limits.invisible_min`.
const INVISIBLE_MIN: Duration = Duration::from_secs(1);

impl DeliveryOps {
    /// Waits for messages, and makes them invisible to the rest of the group.
    pub(crate) async fn classic_pop(
        self: &Arc<Self>,
        request: Pop,
        deadline: Instant,
    ) -> Result<Vec<Stored>, Error> {
        let now = Instant::now();
        let invisible = Some(Duration::from_millis(request.invisible_ms));
        let wait = Some(Duration::from_millis(request.wait_ms));
        let poll = ReceiveRequest {
            client: request.client_id.parse()?,
            group: request.group.parse()?,
            topic: request.topic.parse()?,
            queue: request.queue_id.map(QueueId),
            filter: self.clients.filters.filter(request.filter.as_ref())?,
            batch: (request.max_messages as usize).clamp(1, limits::RECEIVE_BATCH),
            invisible: invisible_duration(false, invisible, INVISIBLE_MIN)?,
            auto_renew: false,
            reorders_batches: true,
            attempt_id: None,
            call: None,
            wait_until: now + pulling_time(wait, deadline.saturating_duration_since(now)),
            deadline,
        };
        let _registration =
            self.clients.current_filters.register(poll.subscriber(), poll.filter.clone());
        self.catalog.existing_topic(&poll.topic, deadline).await?;
        if request.from_end {
            self.offsets.start_at_end(&poll.group, &poll.topic, deadline).await?;
        }

        let subscription = SubscriptionKey { group: poll.group.clone(), topic: poll.topic.clone() };
        self.reservations.at(&subscription).lock().classic_invisible = Some(poll.invisible);

        while let Some(pending_pop) = self.find(&poll, Skipped::of_classic_pop()).await? {
            let is_last = pending_pop.is_final_skip() && Instant::now() >= poll.wait_until;
            let messages = self.take_as(&poll, pending_pop, Body::AsSent).await?.messages;
            if !messages.is_empty() || is_last || !poll.has_time() {
                let stored = messages.into_iter().map(|delivered| {
                    let handle = delivered.outgoing.handle;
                    let ticket = self.view.read(|state| state.tickets(&poll.topic, handle.queue));
                    Stored { message: delivered.message.bytes, ticket: ticket(handle.offset) }
                });
                return Ok(stored.collect());
            }
        }
        Ok(Vec::new())
    }
}
