//! Pops of classic consumers: the deliveries of gRPC, with bodies as they were sent.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{
    QueueId,
    classic::{Pop, Stored},
    limits,
};

use super::{
    assemble::Body, pull::pulling_time, receive::invisible_duration, request::ReceiveRequest,
};
use crate::{Error, engine::Broker};

/// Java asks for as little as 5 s, which is below the default of `limits.invisible_min`.
const INVISIBLE_MIN: Duration = Duration::from_secs(1);

impl Broker {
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
            filter: self.filters.filter(request.filter.as_ref())?,
            batch: (request.max_messages as usize).clamp(1, limits::RECEIVE_BATCH),
            invisible: invisible_duration(false, invisible, INVISIBLE_MIN)?,
            auto_renew: false,
            attempt_id: None,
            call: None,
            wait_until: now + pulling_time(wait, deadline.saturating_duration_since(now)),
            deadline,
        };
        let _registration = self.current_filters.register(poll.subscriber(), poll.filter.clone());
        self.existing_topic(&poll.topic, deadline).await?;
        if request.from_end {
            self.start_at_end(&poll.group, &poll.topic, deadline).await?;
        }
        while let Some(pending_pop) = self.find(&poll).await? {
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
