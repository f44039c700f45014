//! Acknowledges deliveries.

use std::str::FromStr;
use std::time::{Duration, Instant};

use commitlog::Bug;
use proto::{ConsumerGroup, ReceiptHandle, Topic, limits};

use crate::machine::{Ack, AckOutcome, Command, Handle};
use crate::operations::delivery::DeliveryOps;
use crate::replica::{Error, SubscriptionKey, propose};

/// The result for each handle, in order.
pub(crate) type Acknowledged = Vec<Result<(), Error>>;

impl DeliveryOps {
    /// Marks the deliveries as consumed, and returns one result per handle. Idempotent.
    pub(crate) async fn ack(
        &self,
        group: ConsumerGroup,
        topic: Topic,
        handles: &[&str],
        deadline: Instant,
    ) -> Result<Acknowledged, Error> {
        self.replica.leading()?;
        if handles.len() > limits::ACK_ENTRIES {
            let found = handles.len();
            let max = limits::ACK_ENTRIES;
            return Err(Error::TooManyEntries { found, max });
        }
        let parsed: Vec<Result<Handle, Error>> =
            handles.iter().map(|text| self.handle(text, &group, &topic)).collect();
        let valid: Vec<Handle> =
            parsed.iter().filter_map(|handle| handle.as_ref().ok().copied()).collect();
        if valid.is_empty() {
            return Ok(parsed.into_iter().map(|handle| handle.map(|_| ())).collect());
        }
        if Bug::B15.is_injected() {
            let command = Command::Ack(Ack { group, topic, handles: valid });
            propose_later(self, &command, deadline);
            return Ok(parsed.into_iter().map(|handle| handle.map(|_| ())).collect());
        }
        let subscription = SubscriptionKey { group, topic };
        if let Some(earliest) = valid.iter().map(|handle| handle.delivery).min() {
            self.clients.activity.acks.note(&subscription, earliest, Instant::now());
        }

        let traced = self.look_up_traced(&subscription, &valid);
        let outcomes = self.propose_acks(&subscription, valid, deadline).await?;
        if let Some(traced) = traced {
            self.trace_acks(&traced, &outcomes);
        }

        let acked = outcomes.iter().filter(|outcome| **outcome == AckOutcome::Acked).count();
        self.replica.metrics.acked(acked);
        self.wake_if_available(&subscription);
        let mut outcomes = outcomes.into_iter();
        let mut next = || match outcomes.next().expect("one outcome for each handle") {
            AckOutcome::Acked => Ok(()),
            AckOutcome::InvalidHandle => Err(Error::StaleHandle),
        };
        Ok(parsed.into_iter().map(|handle| handle.and_then(|_| next())).collect())
    }

    /// Wakes a waiter if messages are available. A queue at its in-flight limit delivers nothing
    /// until some deliveries are acknowledged.
    pub(crate) fn wake_if_available(&self, subscription: &SubscriptionKey) {
        if self.replica.waiting.has_waiters(subscription)
            && self.view.has_available(&subscription.group, &subscription.topic)
        {
            self.replica.waiting.wake_next(subscription);
        }
    }

    /// Parses a receipt handle, which must belong to this broker, group and topic. It also
    /// shows that the response with it has arrived.
    pub(crate) fn handle(
        &self,
        text: &str,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Result<Handle, Error> {
        let handle = ReceiptHandle::from_str(text)?;
        if handle.broker != self.replica.settings.name {
            return Err(Error::ForeignHandle("broker"));
        }
        if !handle.is_of(group) {
            return Err(Error::ForeignHandle("consumer group"));
        }
        if handle.topic != *topic {
            return Err(Error::ForeignHandle("topic"));
        }
        let ReceiptHandle { queue, offset, delivery, .. } = handle;
        self.receipts().note_use(delivery, group);
        Ok(Handle { queue, offset, delivery })
    }
}

/// How long an ack exists only in the leader's memory.
const LATER: Duration = Duration::from_millis(200);

/// B15: proposes the command only after the response was sent.
fn propose_later(ops: &DeliveryOps, command: &Command, deadline: Instant) {
    let group = ops.replica.group.clone();
    let fault = ops.replica.settings.fault.clone();
    let parts = command.encode();
    tokio::spawn(async move {
        tokio::time::sleep(LATER).await;
        // The caller has already received a success response.
        let _ = propose::propose(&group, &fault, parts, deadline + LATER).await;
    });
}
