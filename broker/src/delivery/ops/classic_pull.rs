//! Pulls of classic consumers.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{
    ConsumerGroup, Queue, QueueOffset,
    classic::{self, Response, Stored},
    v2::{FilterExpression, FilterType},
};
use tokio::time::timeout_at;

use super::{
    assemble::Body,
    pull::{InvalidPullOffset, pulling_time},
    request::Pull,
};
use crate::{
    Error,
    engine::{Broker, broker::RESPONSE_BYTES},
    node::config::keys::MAX_PULL_MESSAGES,
};

/// How long a pull waits for the heartbeat that carries its subscription.
const SUBSCRIPTION_TIMEOUT: Duration = Duration::from_secs(2);

impl Broker {
    /// Waits for messages, and reads them with their bodies as they were sent.
    pub(crate) async fn classic_pull(
        self: &Arc<Self>,
        group: ConsumerGroup,
        queue: Queue,
        request: classic::Pull,
        deadline: Instant,
    ) -> Result<Response, Error> {
        let now = Instant::now();
        let asked = Some(Duration::from_millis(request.wait_ms));
        let wait_until = now + pulling_time(asked, deadline.saturating_duration_since(now));
        if !self.await_retry_topic(&queue, wait_until, deadline).await? {
            return Ok(Response {
                offset: Some(0),
                moved: request.offset > 0,
                ..Response::default()
            });
        }
        if self.existing_topic(&queue.topic, deadline).await?.queues == 0 {
            let closed = self.view.read(|it| Some(it.topic(&queue.topic)?.queue_config().closed));
            let reader = (request.group.clone(), request.client_id.clone(), queue.clone());
            let offset = QueueOffset(request.offset);
            self.classic_traffic.pulled(reader, closed.unwrap_or_default(), offset);
        }
        let Some(filter) = self.filter_for(&queue, &request).await else {
            self.leading()?;
            return Ok(Response { no_subscription: true, ..Response::default() });
        };
        let pull = Pull {
            client: request.client_id.parse().ok(),
            group: group.clone(),
            topic: queue.topic.clone(),
            queue: queue.id,
            offset: QueueOffset(request.offset),
            filter: self.filters.filter(Some(&filter))?,
            batch: (request.max_messages as usize)
                .clamp(1, self.settings.book.values().get(&MAX_PULL_MESSAGES)),
            wait_until,
            deadline,
        };
        let ticket = self.view.read(|state| state.tickets(&queue.topic, queue.id));
        let max_bytes = match request.max_bytes {
            0 => RESPONSE_BYTES,
            max => max.min(RESPONSE_BYTES),
        };
        let mut pulled = self.pull_as(pull, Body::AsSent, max_bytes).await?;
        let held = self.view.queue(&queue.topic, queue.id)?;
        let committed = self.view.committed_offset(&group, &queue.topic, queue.id);
        if let Some(InvalidPullOffset::BeyondEnd { .. }) = pulled.misplaced {
            // The client commits the offset returned here. Its position is from another queue of
            // this name, so returning the end would skip messages that it has not seen.
            pulled.next = committed.unwrap_or(held.start);
        }
        let messages = std::mem::take(&mut pulled.messages).into_iter().zip(&pulled.offsets);
        Ok(Response {
            messages: messages
                .map(|(packed, offset)| Stored { message: packed.bytes, ticket: ticket(*offset) })
                .collect(),
            offset: Some(pulled.next.0),
            min_offset: held.start.0,
            max_offset: held.end.0,
            moved: pulled.misplaced.is_some(),
            committed: committed.map_or(0, |at| at.0),
            ..Response::default()
        })
    }

    /// False if the queue is that of a retry topic which still does not exist at `until`.
    async fn await_retry_topic(
        &self,
        queue: &Queue,
        until: Instant,
        deadline: Instant,
    ) -> Result<bool, Error> {
        let (mut topics, mut role) = (self.view.topics_changed(), self.role());
        let mut stopping = self.stopping();
        while self.is_future_retry_queue(queue) {
            self.leading()?;
            if self.is_stopping() || Instant::now() >= until {
                self.catch_up(deadline).await?;
                return Ok(!self.is_future_retry_queue(queue));
            }
            tokio::select! {
                Ok(()) = topics.changed() => {}
                Ok(()) = role.changed() => {}
                Ok(()) = stopping.changed() => {}
                () = tokio::time::sleep_until(until.into()) => {}
            }
        }
        Ok(true)
    }

    /// The pull's own filter, else the group's. Never an outdated one: what it skips is lost.
    ///
    /// A rebalance raises a subscription's version, and Java may not report that until its next
    /// heartbeat, 30 s later. Meanwhile a client that checks tags gets every message. No client
    /// checks SQL.
    async fn filter_for(&self, queue: &Queue, pull: &classic::Pull) -> Option<FilterExpression> {
        if pull.filter.is_some() {
            return pull.filter.clone();
        }
        let until = Instant::now() + SUBSCRIPTION_TIMEOUT;
        let mut changes = self.classic.changes();
        loop {
            let newest = self.classic.subscription(&pull.group, queue.topic.as_str());
            match newest {
                Some(newest) if newest.version >= pull.subscription_version => {
                    return Some(newest.filter.unwrap_or_default());
                }
                Some(_) if pull.checks_tags => {
                    return Some(FilterExpression {
                        r#type: FilterType::Tag.into(),
                        expression: "*".to_owned(),
                    });
                }
                Some(_) | None => {}
            }
            timeout_at(until.into(), changes.changed()).await.ok()?.ok()?;
        }
    }
}
