//! Disposes of the messages that a pop was granted, and that its response does not contain.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::{BoxFuture, join_all};
use proto::limits;

use super::{
    request::ReceiveRequest,
    reservations::Reservation,
    unconfirmed::{DeliveryBatch, Outgoing, ResponseOutcome},
};
use crate::{
    Error,
    delivery::{
        commands::in_flight::{Ack, Handle},
        polls::long_poll::SubscriptionKey,
    },
    engine::{Broker, Command, Outcome, commands::outcome::Granted},
};

/// Delay until messages that could not be sent are visible again.
const RELEASE_DELAY: Duration = Duration::from_secs(1);

/// Timeout of background cleanup commands.
pub(super) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

impl Broker {
    /// Releases the messages of a pop that is applied after its call's deadline. They would stay hidden
    /// for their invisible duration.
    pub(super) fn release_when_granted(
        self: &Arc<Self>,
        poll: ReceiveRequest,
        proposal: BoxFuture<'static, Result<Outcome, Error>>,
        reservation: Reservation,
    ) {
        let broker = Arc::clone(self);
        tokio::spawn(async move {
            match proposal.await {
                Ok(Outcome::Popped { granted }) => {
                    broker.release_unseen(&poll, granted.iter().map(outgoing_of).collect()).await;
                }
                Ok(_) | Err(_) => broker.mark_unconfirmed([poll.client]),
            }
            drop(reservation);
            broker.waiting.wake_next(&SubscriptionKey { group: poll.group, topic: poll.topic });
        });
    }

    /// Makes granted messages visible again, without counting an attempt. The response waits for
    /// that while its deadline allows, so that the client's next call finds them, at any leader.
    pub(super) async fn release_unseen(
        self: &Arc<Self>,
        poll: &ReceiveRequest,
        deliveries: Vec<Outgoing>,
    ) {
        if deliveries.is_empty() {
            return;
        }
        let (group, topic, client) = (poll.group.clone(), poll.topic.clone(), poll.client.clone());
        let batch = DeliveryBatch { group, topic, client, deliveries };
        let unseen = ResponseOutcome { passed: 0, read: false };
        if let Some(release) = self.start_release(batch, unseen) {
            let left = poll.deadline.saturating_duration_since(Instant::now());
            // After a timeout it goes on in the background.
            let _ = tokio::time::timeout(left / 2, release).await;
        }
    }

    /// Acknowledges filtered messages, which count as consumed.
    pub(super) fn ack_filtered(self: &Arc<Self>, poll: &ReceiveRequest, handles: Vec<Handle>) {
        if handles.is_empty() {
            return;
        }
        let (broker, group, topic) = (Arc::clone(self), poll.group.clone(), poll.topic.clone());
        tokio::spawn(async move {
            // A repeated call gets all deliveries of its attempt id, which no batch size bounds.
            for handles in handles.chunks(limits::ACK_ENTRIES).map(<[_]>::to_vec) {
                let ack = Command::Ack(Ack { group: group.clone(), topic: topic.clone(), handles });
                // On failure they are redelivered and filtered again.
                let _ = broker.propose(&ack, Instant::now() + CLEANUP_TIMEOUT).await;
            }
        });
    }

    /// Releases messages that cannot be sent to the client, so that they are soon visible again.
    pub(super) fn release_undelivered(
        self: &Arc<Self>,
        poll: &ReceiveRequest,
        handles: Vec<Handle>,
    ) {
        if handles.is_empty() {
            return;
        }
        self.metrics.undelivered(handles.len());
        let broker = Arc::clone(self);
        let (group, topic) = (poll.group.clone(), poll.topic.clone());
        tokio::spawn(async move {
            let deadline = Instant::now() + CLEANUP_TIMEOUT;
            let moves = handles.into_iter().map(|handle| {
                broker.move_due(group.clone(), topic.clone(), handle, RELEASE_DELAY, deadline)
            });
            // On failure a message is redelivered when its invisible duration expires.
            join_all(moves).await;
        });
    }
}

pub(super) fn outgoing_of(granted: &Granted) -> Outgoing {
    let Granted { queue, offset, delivery, since, attempt, before, repeated, .. } = *granted;
    Outgoing { handle: Handle { queue, offset, delivery }, since, attempt, before, repeated }
}
