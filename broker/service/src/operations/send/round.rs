//! Stores the classic sends of a round together, in their order.

use std::time::Instant;

use proto::ClientId;
use proto::hop_rpc::RoundSend;

use super::SendOps;
use super::destination::Destination;
use super::response::{SendDetails, SendOutcome};
use super::sequence::Waiting;

/// Independent sends to one queue, each with its client.
pub(crate) struct QueueSends {
    pub(crate) destination: Destination,
    pub(crate) sends: Vec<(Option<ClientId>, RoundSend)>,
}

impl SendOps {
    /// Stores each send atomically, and returns their outcomes in order. Sends that may wait must
    /// have one topic.
    pub(crate) async fn store_classic(
        &self,
        mut queues: Vec<QueueSends>,
        waiting: Waiting,
        deadline: Instant,
    ) -> Vec<SendOutcome> {
        self.clients.classic_traffic.sent();
        let counts: Vec<_> = queues.iter().map(|queue| queue.sends.len()).collect();
        let total = counts.iter().sum();

        let mut submissions = Vec::with_capacity(total);
        let mut all_details = Vec::with_capacity(total);
        for QueueSends { destination, sends } in &mut queues {
            for (client, send) in std::mem::take(sends) {
                let (submission, details) = match self.decode_classic(destination, client, send) {
                    Ok((submission, details)) => (Ok(submission), details),
                    Err(error) => (Err(error), SendDetails::default()),
                };
                submissions.push(submission);
                all_details.push(details);
            }
        }

        let mut results =
            self.store(submissions, waiting, deadline).await.into_iter().zip(all_details);

        let mut outcomes = Vec::with_capacity(total);
        for (QueueSends { destination, .. }, count) in queues.iter().zip(counts) {
            let queue = &destination.queue;
            let ticket = self.view.read(|state| state.tickets(&queue.topic, queue.id));
            for (receipts, details) in results.by_ref().take(count) {
                let receipts = receipts.map_err(|error| self.retryable_if_routed(queue, error));
                outcomes.push(receipts.and_then(|receipts| {
                    self.classic_response(queue, &ticket, details, &receipts)
                }));
            }
        }
        outcomes
    }
}
