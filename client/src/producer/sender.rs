//! Sends one request, with retries and failover to other brokers and addresses.

use std::{sync::Arc, time::Instant};

use bytes::Bytes;
use proto::{SendMessageRequest, header, v2};
use tokio::time::sleep;
use tracing::debug;

use super::{proxy_batch, selector::QueueChoice, streams::Streams};
use crate::{
    Code, Error, Outcome,
    address::Address,
    client::Client,
    error::check,
    retry::{Attempts, RetryDecision, next_target},
};

/// Messages of one topic that are sent in one request.
#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub(super) topic: String,
    /// The encoded messages.
    pub(super) messages: Vec<Bytes>,
    pub(super) queue: QueueChoice,
    pub(super) max_attempts: u32,
    /// Whether to retry after an unknown outcome.
    pub(super) repeatable: bool,
    /// Whether to use a produce stream if the server supports it.
    pub(super) streamed: bool,
}

/// One result per message, and the address that responded.
pub(super) type SendResults = (Vec<v2::SendResultEntry>, Address);

#[derive(Debug)]
pub(super) struct BatchSender {
    pub(super) client: Arc<Client>,
    pub(super) streams: Streams,
}

impl BatchSender {
    /// Sends a batch, in one request if the server can take it and one by one otherwise. Returns the
    /// results of the first messages, and the error that stopped the rest.
    pub(super) async fn send_batch(&self, batch: &Batch) -> (Vec<SendResults>, Option<Error>) {
        let messages = &batch.messages;
        let as_batch = messages.len() == 1
            || self.streams.were_offered()
            || proxy_batch::is_supported(messages);
        let mut size = messages.len();
        if !as_batch {
            // Only RaftMQ has produce streams.
            let probe = |address| async move { self.streams.probe(&self.client, &address).await };
            match self.client.with_failover(self.client.access_points(), probe).await {
                Ok(true) => {}
                Ok(false) => size = 1,
                Err(error) => return (Vec::new(), Some(error)),
            }
        }
        let mut results = Vec::new();
        for part in messages.chunks(size) {
            let part = Batch { topic: batch.topic.clone(), messages: part.to_vec(), ..*batch };
            match self.send(&part).await {
                Ok(entries) => results.push(entries),
                Err(error) => return (results, Some(error)),
            }
        }
        (results, None)
    }

    /// Sends until the batch is stored or rejected, or the attempts are used up. Retries keep the
    /// message ids, so that the server can deduplicate them.
    pub(super) async fn send(&self, batch: &Batch) -> Result<SendResults, Error> {
        let mut attempts = Attempts::new(batch.max_attempts, batch.repeatable);
        let mut tried: Vec<(usize, Address)> = Vec::new();
        let mut target = batch.queue;
        loop {
            let error = match self.attempt(batch, target, &mut tried).await {
                Ok(results) => return Ok(results),
                Err(error) => error,
            };
            // Only the broker group that may have stored it can deduplicate it: retry there once,
            // then at the others.
            let may_be_there = error.outcome() == Outcome::Unknown && attempts.made() == 0;
            let last = tried.last().filter(|_| may_be_there);
            target = last.map_or(batch.queue, |(at, _)| QueueChoice { index: *at, fixed: true });
            let error = if self.client.is_closed() { closed(error) } else { error };
            let backoff = self.client.settings().backoff;
            match attempts.failed(error.clone(), &backoff) {
                RetryDecision::GiveUp(error) => return Err(error),
                RetryDecision::Retry { delay } => {
                    debug!(topic = %batch.topic, attempt = attempts.made(), %error, "send again");
                    sleep(delay).await;
                }
            }
        }
    }

    async fn attempt(
        &self,
        batch: &Batch,
        target: QueueChoice,
        tried: &mut Vec<(usize, Address)>,
    ) -> Result<SendResults, Error> {
        let route = self.client.route(&batch.topic).await?;
        let queues = route.writable(&batch.topic)?;
        // The route may have shrunk meanwhile.
        tried.retain(|(at, _)| *at < queues.len());
        let mut picked = target.index % queues.len();
        if !target.fixed {
            picked = self.client.first_healthy(queues, picked);
        }
        let addresses = |routed: &_| self.client.addresses_for(routed);
        let (at, address) = next_target(queues, picked, target.fixed, tried, &addresses);
        let name = queues[at].queue.broker_name();
        let again = tried.iter().any(|(before, _)| queues[*before].queue.broker_name() == name);
        tried.push((at, address.clone()));
        let start = Instant::now();
        let response = self.exchange(batch, name, &address).await;
        let entries =
            response.and_then(|response| check_response(&address, response, batch.messages.len()));
        match &entries {
            Ok(_) => self.client.record_group_success(&queues[at], start.elapsed()),
            Err(error) => {
                if error.is_address_fault() {
                    self.client.record_failure(&address);
                }
                if error.code() == Some(Code::HaNotAvailable) || again && error.is_address_fault() {
                    self.client.record_group_failure(&queues[at]);
                }
            }
        }
        Ok((entries?, address))
    }

    async fn exchange(
        &self,
        batch: &Batch,
        broker_name: &str,
        address: &Address,
    ) -> Result<v2::SendMessageResponse, Error> {
        let wait = self.client.config.request_timeout;
        let request = || SendMessageRequest { messages: batch.messages.clone() };
        if batch.streamed {
            match self.streams.send(&self.client, address, broker_name, request(), wait).await {
                Err(Error::NoStreams { .. }) => {}
                response => return response,
            }
        }
        self.client
            .unary(address, request(), wait, |mut rpc, mut request| {
                if let Ok(name) = broker_name.parse() {
                    request.metadata_mut().insert(header::BROKER_NAME, name);
                }
                async move { rpc.send_message(request).await }
            })
            .await
    }
}

/// Prevents the retry of a send that was in flight when the client closed.
fn closed(error: Error) -> Error {
    match error.outcome() {
        Outcome::NotDone => Error::Closed,
        Outcome::Rejected | Outcome::Unknown => error,
    }
}

/// Returns the entries of a response that reports full or partial success.
fn check_response(
    address: &Address,
    response: v2::SendMessageResponse,
    expected: usize,
) -> Result<Vec<v2::SendResultEntry>, Error> {
    let mixed = i32::from(Code::MultipleResults);
    let is_mixed = response.status.as_ref().is_some_and(|status| status.code == mixed);
    if !is_mixed {
        check(address.as_str(), response.status.as_ref())?;
    }
    if let [batch] = &response.entries[..]
        && expected > 1
        && !is_mixed
    {
        return Ok(proxy_batch::expand(batch, expected));
    }
    if response.entries.len() != expected {
        let missing = "an entry for each message";
        return Err(Error::Malformed { address: address.to_string(), missing });
    }
    Ok(response.entries)
}
