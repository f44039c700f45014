//! Disposes of the messages that a pop was granted, and that its response does not contain.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, join_all};
use proto::limits;

use super::unconfirmed::{DeliveryBatch, Outgoing, ResponseOutcome};
use crate::machine::rollouts::SetAsideAction;
use crate::machine::{Ack, Command, Granted, Handle, Outcome};
use crate::operations::delivery::DeliveryOps;
use crate::operations::delivery::pop::reservations::Reservation;
use crate::operations::messages::{Interests, ReceiveRequest, StoredMessage, WantedBy};
use crate::replica::{Error, SubscriptionKey};

/// Delay until messages that could not be sent are visible again.
const RELEASE_DELAY: Duration = Duration::from_secs(1);

/// Timeout of background cleanup commands.
pub(crate) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

impl DeliveryOps {
    /// Releases the messages of a pop that is applied after its call's deadline. They would stay hidden
    /// for their invisible duration.
    pub(crate) fn release_when_granted(
        self: &Arc<Self>,
        poll: ReceiveRequest,
        proposal: BoxFuture<'static, Result<Outcome, Error>>,
        reservation: Reservation,
    ) {
        let ops = Arc::clone(self);
        tokio::spawn(async move {
            match proposal.await {
                Ok(Outcome::Popped { granted }) => {
                    ops.release_unseen(&poll, granted.iter().map(outgoing_of).collect()).await;
                }
                Ok(_) | Err(_) => ops.mark_unconfirmed([poll.client]),
            }
            drop(reservation);
            ops.replica
                .waiting
                .wake_next(&SubscriptionKey { group: poll.group, topic: poll.topic });
        });
    }

    /// Makes granted messages visible again, without counting an attempt. The response waits for
    /// that while its deadline allows, so that the client's next call finds them, at any leader.
    pub(crate) async fn release_unseen(
        self: &Arc<Self>,
        poll: &ReceiveRequest,
        deliveries: Vec<Outgoing>,
    ) {
        if deliveries.is_empty() {
            return;
        }
        let group = poll.group.clone();
        let topic = poll.topic.clone();
        let client = poll.client.clone();
        let batch = DeliveryBatch { group, topic, client, deliveries };
        let unseen = ResponseOutcome { passed: 0, read: false };
        if let Some(release) = self.start_release(batch, unseen) {
            let left = poll.deadline.saturating_duration_since(Instant::now());
            // After a timeout it goes on in the background.
            let _ = tokio::time::timeout(left / 2, release).await;
        }
    }

    /// Acknowledges filtered messages, which count as consumed.
    pub(crate) fn ack_filtered(self: &Arc<Self>, poll: &ReceiveRequest, handles: Vec<Handle>) {
        if handles.is_empty() {
            return;
        }
        let ops = Arc::clone(self);
        let group = poll.group.clone();
        let topic = poll.topic.clone();
        tokio::spawn(async move {
            // A repeated call gets all deliveries of its attempt id, which no batch size bounds.
            for handles in handles.chunks(limits::ACK_ENTRIES).map(<[_]>::to_vec) {
                let ack = Command::Ack(Ack { group: group.clone(), topic: topic.clone(), handles });
                // On failure they are redelivered and filtered again.
                let _ = ops.replica.propose(&ack, Instant::now() + CLEANUP_TIMEOUT).await;
            }
        });
    }

    /// Whether a filter of the consumer group's rollout wants a message that the call rejects.
    pub(crate) fn is_for_other_member(
        &self,
        poll: &ReceiveRequest,
        stored: StoredMessage<'_>,
    ) -> Result<bool, Error> {
        let key = SubscriptionKey { group: poll.group.clone(), topic: poll.topic.clone() };
        let Some(filters) = self.rollouts.recorded(&key) else { return Ok(false) };

        let interests = Interests::new(Some(&poll.filter), Some(&filters));
        Ok(self.messages.wants_stored(&interests, stored)? != WantedBy::Nobody)
    }

    /// Sets messages aside until the rollout ends, and only then acknowledges their deliveries.
    pub(crate) fn set_aside(self: &Arc<Self>, poll: &ReceiveRequest, handles: &[Handle]) {
        for of_queue in handles.chunk_by(|first, second| first.queue == second.queue) {
            self.rollouts.report_set_aside(poll.consumer());

            let ops = Arc::clone(self);
            let poll = poll.clone();
            let handles = of_queue.to_vec();
            tokio::spawn(async move {
                let key = SubscriptionKey { group: poll.group.clone(), topic: poll.topic.clone() };
                let queue = handles[0].queue;
                let offsets: Vec<_> = handles.iter().map(|handle| handle.offset).collect();
                let deadline = Instant::now() + CLEANUP_TIMEOUT;

                let action = SetAsideAction::Add;
                match ops.rollouts.update_set_aside(&key, queue, action, &offsets, deadline).await {
                    Ok(()) => ops.ack_filtered(&poll, handles),
                    Err(_) => ops.release_undelivered(&poll, handles),
                }
            });
        }
    }

    /// Releases messages that cannot be sent to the client, so that they are soon visible again.
    pub(crate) fn release_undelivered(
        self: &Arc<Self>,
        poll: &ReceiveRequest,
        handles: Vec<Handle>,
    ) {
        if handles.is_empty() {
            return;
        }
        self.replica.metrics.undelivered(handles.len());
        let ops = Arc::clone(self);
        let group = poll.group.clone();
        let topic = poll.topic.clone();
        tokio::spawn(async move {
            let deadline = Instant::now() + CLEANUP_TIMEOUT;
            let moves = handles.into_iter().map(|handle| {
                ops.move_due(group.clone(), topic.clone(), handle, RELEASE_DELAY, deadline)
            });
            // On failure a message is redelivered when its invisible duration expires.
            join_all(moves).await;
        });
    }
}

pub(crate) fn outgoing_of(granted: &Granted) -> Outgoing {
    let Granted { queue, offset, delivery, since, attempt, before, repeated, .. } = *granted;
    Outgoing { handle: Handle { queue, offset, delivery }, since, attempt, before, repeated }
}
