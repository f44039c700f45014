//! Releases the messages of receive responses that did not reach their clients.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use proto::hop::CallId;
use proto::session::Answer;
use proto::{ClientId, Timestamp};
use tokio::task::JoinHandle;
use tracing::debug;

use super::attempts::{LastAttempts, PollLoop};
use super::cutoffs::ConfirmationCutoffs;
use super::receipts::Receipts;
use super::unconfirmed::{DeliveryBatch, ResponseOutcome, UnconfirmedDeliveries};
use crate::machine::{Command, Outcome, Requeue};
use crate::operations::clients::SessionId;
use crate::operations::delivery::DeliveryOps;
use crate::operations::messages::ReceiveRequest;
use crate::replica::{self, ErrorOutcome};

/// Time limit for all attempts to release one batch.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(200);

impl DeliveryOps {
    fn unconfirmed(&self) -> MutexGuard<'_, UnconfirmedDeliveries> {
        self.unconfirmed.lock()
    }

    /// Number of unconfirmed responses. At the limit no more messages are delivered.
    pub fn unconfirmed_responses(&self) -> usize {
        self.unconfirmed().len()
    }

    pub(crate) fn has_too_many_unconfirmed(&self) -> bool {
        self.unconfirmed().is_full()
    }

    /// Registers a response that is being sent to its access point.
    pub(crate) fn track_response(self: &Arc<Self>, call: CallId, batch: DeliveryBatch) {
        let early = self.unconfirmed().send(call, batch, Instant::now());
        if let Some((batch, end)) = early {
            self.release_batch(batch, end);
        }
    }

    /// Remembers a response whose messages will be renewed, in case its client discards it.
    pub(crate) fn remember_attempt(&self, poll: &ReceiveRequest, batch: &DeliveryBatch) {
        if let Some(id) = poll.attempt_id.filter(|_| poll.auto_renew) {
            self.last_attempts().responded(poll_loop(poll), id, batch.clone(), Instant::now());
        }
    }

    /// Releases the messages of the response that a repeated call shows to be discarded. Ordered
    /// deliveries stay: the call gets them again.
    pub(crate) fn release_repeated_attempt(self: &Arc<Self>, poll: &ReceiveRequest) {
        let Some(id) = poll.attempt_id.filter(|_| poll.auto_renew) else { return };
        let Some(batch) = self.last_attempts().called(&poll_loop(poll), id) else { return };
        if !self.view.is_repeated(&poll.group, &poll.topic, &poll.client, id) {
            self.release_batch(batch, ResponseOutcome::UNKNOWN);
        }
    }

    pub(crate) fn last_attempts(&self) -> MutexGuard<'_, LastAttempts> {
        self.last_attempts.lock()
    }

    /// Handles an access point's report of the outcomes of responses.
    pub(crate) fn confirm_responses(self: &Arc<Self>, access_point: u64, answers: &[Answer]) {
        let now = Instant::now();
        for answer in answers {
            if let Some(id) = answer.reported_delivery() {
                self.receipts().report(id);
                continue;
            }
            let passed = usize::try_from(answer.passed).unwrap_or(usize::MAX);
            let end = ResponseOutcome { passed, read: answer.read };
            let batch = self.unconfirmed().ended(access_point, answer.call, end, now);
            if let Some(batch) = batch {
                self.release_batch(batch, end);
            }
        }
    }

    /// Registers a new session of an access point.
    pub(crate) fn access_point_opened(&self, access_point: u64, session: SessionId) {
        self.unconfirmed().open(access_point, session, Instant::now());
    }

    /// Deregisters a session of an access point.
    pub(crate) fn access_point_closed(&self, access_point: u64, session: SessionId) {
        self.unconfirmed().close(access_point, session, Instant::now());
    }

    /// Releases the unconfirmed responses of access points that did not reconnect.
    pub(crate) fn release_lost_responses(self: &Arc<Self>) {
        let lost = self.unconfirmed().lost(Instant::now());
        for batch in lost {
            debug!(client = %batch.client, "a response was lost with its access point");
            self.release_batch(batch, ResponseOutcome::UNKNOWN);
        }
    }

    /// Forgets the unconfirmed responses on loss of leadership.
    pub(crate) fn clear_unconfirmed(&self) {
        self.unconfirmed().clear();
    }

    /// Makes the messages of a response that the client did not receive visible again.
    pub(crate) fn release_batch(self: &Arc<Self>, batch: DeliveryBatch, end: ResponseOutcome) {
        self.start_release(batch, end);
    }

    /// Like [`Self::release_batch`]. Returns the task that proposes the release, if there is one.
    pub(super) fn start_release(
        self: &Arc<Self>,
        batch: DeliveryBatch,
        end: ResponseOutcome,
    ) -> Option<JoinHandle<()>> {
        let deliveries = batch.to_release(end);
        if deliveries.is_empty() {
            return None;
        }
        self.replica.metrics.undelivered(deliveries.len());
        let may_be_held = batch.may_be_held();
        let DeliveryBatch { group, topic, client, .. } = batch;
        if may_be_held {
            // The client must retry the call; otherwise the deliveries expire.
            self.mark_unconfirmed([client]);
            return None;
        }
        let command = Command::Requeue(Requeue { group, topic, deliveries });
        let ops = Arc::clone(self);
        Some(tokio::spawn(async move {
            if !ops.propose_with_retry(&command).await {
                // The deliveries then expire, provided that they are not renewed.
                ops.mark_unconfirmed([client]);
            }
        }))
    }

    /// Proposes until the command is applied or rejected. Returns false if the outcome stays
    /// unknown.
    async fn propose_with_retry(&self, command: &Command) -> bool {
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        while Instant::now() < deadline {
            match self.replica.propose(command, deadline).await {
                Ok(Outcome::GivenBack { .. }) => return true,
                Ok(other) => replica::unexpected(&other),
                Err(error) => match error.outcome() {
                    // The group or the topic was deleted.
                    ErrorOutcome::Rejected => return true,
                    ErrorOutcome::NotDone | ErrorOutcome::Unknown
                        if self.replica.leading().is_err() =>
                    {
                        return false;
                    }
                    ErrorOutcome::NotDone | ErrorOutcome::Unknown => {
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                },
            }
        }
        false
    }

    /// Marks all deliveries so far as unconfirmed, because another node was the leader.
    pub fn mark_all_unconfirmed(&self) {
        self.confirmation_cutoffs().of_all(self.view.log_time());
    }

    /// Marks the deliveries to these clients so far as unconfirmed: their responses may have been
    /// lost.
    pub(crate) fn mark_unconfirmed(&self, clients: impl IntoIterator<Item = ClientId>) {
        self.confirmation_cutoffs().of(clients, self.view.log_time());
    }

    /// The times of this leader's election, and of the client's last broken connection.
    pub(crate) fn cutoffs_of(&self, client: &ClientId) -> (Timestamp, Timestamp) {
        self.confirmation_cutoffs().both(client)
    }

    /// The delivery ids of the responses whose outcome is not reported yet.
    pub(crate) fn deliveries_in_transit(&self) -> HashSet<u64> {
        self.unconfirmed().delivery_ids()
    }

    pub(crate) fn receipts(&self) -> MutexGuard<'_, Receipts> {
        self.receipts.lock()
    }

    fn confirmation_cutoffs(&self) -> MutexGuard<'_, ConfirmationCutoffs> {
        self.confirmation_cutoffs.lock()
    }
}

fn poll_loop(poll: &ReceiveRequest) -> PollLoop {
    (poll.client.clone(), poll.group.clone(), poll.topic.clone(), poll.queue)
}
