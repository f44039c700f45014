//! Batches acknowledgements, and retries each until its outcome is known.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use proto::limits;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::sleep,
};
use tracing::{debug, warn};

use super::rpc;
use crate::{Error, MessageView, Outcome, client::Client};

/// Maximum number of queued acknowledgements.
const QUEUE_CAPACITY: usize = 4096;
/// Maximum number of acknowledgements in one batch.
const MAX_BATCH: usize = 256;
/// Maximum number of batches in flight.
const MAX_IN_FLIGHT: usize = 8;
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Acknowledges messages of any topics and brokers, without retries. Returns one result for each,
/// in order.
pub(super) async fn ack_many(
    client: &Client,
    group: &str,
    messages: &[MessageView],
) -> Vec<Result<(), Error>> {
    let mut parts: BTreeMap<(&str, &str), Vec<usize>> = BTreeMap::new();
    for (at, message) in messages.iter().enumerate() {
        let key = (message.topic(), message.queue().broker_name());
        parts.entry(key).or_default().push(at);
    }
    let requests: Vec<&[usize]> =
        parts.values().flat_map(|part| part.chunks(limits::ACK_ENTRIES)).collect();
    let responses = requests.iter().map(|part| {
        let part: Vec<_> = part.iter().map(|at| &messages[*at]).collect();
        async move { rpc::ack(client, group, &part).await }
    });
    let responses = join_all(responses).await;
    let mut results: Vec<Result<(), Error>> = messages.iter().map(|_| Ok(())).collect();
    for (part, response) in requests.iter().zip(responses) {
        for (at, result) in part.iter().zip(response) {
            results[*at] = result;
        }
    }
    results
}

type PendingAck = (MessageView, oneshot::Sender<bool>);

/// Acknowledges in the background. The task ends when the last clone is dropped and its queue is
/// drained.
#[derive(Clone, Debug)]
pub(super) struct Acker(mpsc::Sender<PendingAck>);

impl Acker {
    pub(super) fn start(client: Arc<Client>, group: String) -> Self {
        let (submit, waiting) = mpsc::channel(QUEUE_CAPACITY);
        tokio::spawn(run(client, group, waiting));
        Self(submit)
    }

    /// Returns whether the message was acknowledged: `false` if its invisible duration had expired.
    /// Waits for a definite outcome, even while the cluster has no leader.
    pub(super) async fn ack(&self, message: MessageView) -> bool {
        let (tx, rx) = oneshot::channel();
        if self.0.send((message, tx)).await.is_err() {
            return false;
        }
        rx.await.unwrap_or(false)
    }
}

async fn run(client: Arc<Client>, group: String, mut waiting: mpsc::Receiver<PendingAck>) {
    let group: Arc<str> = group.into();
    let mut in_flight = JoinSet::new();
    let mut received = Vec::with_capacity(MAX_BATCH);
    let mut open = true;
    while open || !in_flight.is_empty() {
        tokio::select! {
            count = waiting.recv_many(&mut received, MAX_BATCH),
                if open && in_flight.len() < MAX_IN_FLIGHT =>
            {
                open = count > 0;
                if open {
                    let batch = std::mem::take(&mut received);
                    in_flight.spawn(ack_all(Arc::clone(&client), Arc::clone(&group), batch));
                }
            }
            Some(_) = in_flight.join_next() => {}
        }
    }
}

async fn ack_all(client: Arc<Client>, group: Arc<str>, mut waiting: Vec<PendingAck>) {
    let mut delay = INITIAL_BACKOFF;
    loop {
        let messages: Vec<_> = waiting.iter().map(|(message, _)| message.clone()).collect();
        let results = ack_many(&client, &group, &messages).await;
        let mut left = Vec::new();
        for ((message, tx), result) in waiting.into_iter().zip(results) {
            match result {
                // The waiter may have been cancelled.
                Ok(()) => drop(tx.send(true)),
                Err(error) if error.outcome() == Outcome::Rejected => {
                    warn!(%error, message_id = message.message_id(), "failed to acknowledge a message");
                    let _ = tx.send(false);
                }
                Err(error) => {
                    debug!(%error, "failed to acknowledge a message; retrying");
                    left.push((message, tx));
                }
            }
        }
        // Stop retrying once the client is closed.
        if left.is_empty() || client.is_closed() {
            return;
        }
        waiting = left;
        sleep(delay).await;
        delay = (delay * 2).min(MAX_BACKOFF);
    }
}
