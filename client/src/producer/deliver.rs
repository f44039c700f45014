//! Sends one request, with retries and failover to other brokers and addresses.

use std::{sync::Arc, time::Instant};

use bytes::Bytes;
use proto::{SendMessageRequest, header, v2};
use tokio::time::sleep;
use tracing::debug;

use super::{proxy_batch, streams::Streams};
use crate::{
    Code, Error, Outcome,
    address::Address,
    client::Client,
    error::check,
    retry::{Attempts, Next, next_place},
};

/// Messages of one topic that are sent in one request.
#[derive(Clone, Debug)]
pub(super) struct Shipment {
    pub(super) topic: String,
    /// The encoded messages.
    pub(super) messages: Vec<Bytes>,
    /// The index of the queue in the route.
    pub(super) picked: usize,
    /// Whether retries must use the same queue.
    pub(super) fixed: bool,
    pub(super) max_attempts: u32,
    /// Whether to retry after an unknown outcome.
    pub(super) repeatable: bool,
    /// Whether to use a produce stream if the server supports it.
    pub(super) streamed: bool,
}

/// One result per message, and the address that responded.
pub(super) type Delivered = (Vec<v2::SendResultEntry>, Address);

#[derive(Debug)]
pub(super) struct Courier {
    pub(super) client: Arc<Client>,
    pub(super) streams: Streams,
}

impl Courier {
    /// Sends a batch, in one request if the server can take it and one by one otherwise. Returns the
    /// results of the first messages, and the error that stopped the rest.
    pub(super) async fn deliver_batch(
        &self,
        shipment: &Shipment,
    ) -> (Vec<Delivered>, Option<Error>) {
        let messages = &shipment.messages;
        let together = messages.len() == 1
            || self.streams.were_offered()
            || proxy_batch::is_supported(messages);
        let mut size = messages.len();
        if !together {
            // Only RaftMQ has produce streams.
            let probe = |address| async move { self.streams.probe(&self.client, &address).await };
            match self.client.anywhere(self.client.access_points(), probe).await {
                Ok(true) => {}
                Ok(false) => size = 1,
                Err(error) => return (Vec::new(), Some(error)),
            }
        }
        let mut delivered = Vec::new();
        for part in messages.chunks(size) {
            let part =
                Shipment { topic: shipment.topic.clone(), messages: part.to_vec(), ..*shipment };
            match self.deliver(&part).await {
                Ok(results) => delivered.push(results),
                Err(error) => return (delivered, Some(error)),
            }
        }
        (delivered, None)
    }

    /// Sends until the batch is stored or rejected, or the attempts are used up. Retries keep the
    /// message ids, so that the server can deduplicate them.
    pub(super) async fn deliver(&self, shipment: &Shipment) -> Result<Delivered, Error> {
        let mut attempts = Attempts::new(shipment.max_attempts, shipment.repeatable);
        let mut tried: Vec<(usize, Address)> = Vec::new();
        let chosen = (shipment.picked, shipment.fixed);
        let mut place = chosen;
        loop {
            let error = match self.attempt(shipment, place, &mut tried).await {
                Ok(delivered) => return Ok(delivered),
                Err(error) => error,
            };
            // Only the broker group that may have stored it can deduplicate it: retry there once,
            // then at the others.
            let may_be_there = error.outcome() == Outcome::Unknown && attempts.made() == 0;
            let asked = tried.last().filter(|_| may_be_there);
            place = asked.map_or(chosen, |(at, _)| (*at, true));
            let error = if self.client.is_closed() { closed(error) } else { error };
            let backoff = self.client.settings().backoff;
            match attempts.failed(error.clone(), &backoff) {
                Next::GiveUp(error) => return Err(error),
                Next::Again { pause } => {
                    debug!(topic = %shipment.topic, attempt = attempts.made(), %error, "send again");
                    sleep(pause).await;
                }
            }
        }
    }

    async fn attempt(
        &self,
        shipment: &Shipment,
        (picked, fixed): (usize, bool),
        tried: &mut Vec<(usize, Address)>,
    ) -> Result<Delivered, Error> {
        let route = self.client.route(&shipment.topic).await?;
        let queues = route.writable(&shipment.topic)?;
        // The route may have shrunk meanwhile.
        tried.retain(|(at, _)| *at < queues.len());
        let mut picked = picked % queues.len();
        if !fixed {
            picked = self.client.well_from(queues, picked);
        }
        let ways = |placed: &_| self.client.ways_to(placed);
        let (at, address) = next_place(queues, picked, fixed, tried, &ways);
        let name = queues[at].queue.broker_name();
        let again = tried.iter().any(|(before, _)| queues[*before].queue.broker_name() == name);
        tried.push((at, address.clone()));
        let start = Instant::now();
        let answer = self.exchange(shipment, name, &address).await;
        let entries = answer.and_then(|answer| judge(&address, answer, shipment.messages.len()));
        match &entries {
            Ok(_) => self.client.group_answered(&queues[at], start.elapsed()),
            Err(error) => {
                if error.blames_address() {
                    self.client.failed(&address);
                }
                if error.code() == Some(Code::HaNotAvailable) || again && error.blames_address() {
                    self.client.group_failed(&queues[at]);
                }
            }
        }
        Ok((entries?, address))
    }

    async fn exchange(
        &self,
        shipment: &Shipment,
        broker_name: &str,
        address: &Address,
    ) -> Result<v2::SendMessageResponse, Error> {
        let wait = self.client.config.request_timeout;
        let request = || SendMessageRequest { messages: shipment.messages.clone() };
        if shipment.streamed {
            match self.streams.send(&self.client, address, (broker_name, request()), wait).await {
                Err(Error::NoStreams { .. }) => {}
                answer => return answer,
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
fn judge(
    address: &Address,
    answer: v2::SendMessageResponse,
    expected: usize,
) -> Result<Vec<v2::SendResultEntry>, Error> {
    let mixed = i32::from(Code::MultipleResults);
    let is_mixed = answer.status.as_ref().is_some_and(|status| status.code == mixed);
    if !is_mixed {
        check(address.as_str(), answer.status.as_ref())?;
    }
    if let [batch] = &answer.entries[..]
        && expected > 1
        && !is_mixed
    {
        return Ok(proxy_batch::expand(batch, expected));
    }
    if answer.entries.len() != expected {
        let missing = "an entry for each message";
        return Err(Error::Malformed { address: address.to_string(), missing });
    }
    Ok(answer.entries)
}
