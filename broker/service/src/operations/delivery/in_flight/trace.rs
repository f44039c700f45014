//! Adds the trace events of deliveries: their start, and what consumers do with their handles.

use std::time::Duration;

use proto::{ClientId, Timestamp};

use super::unconfirmed::Outgoing;
use crate::machine::base::trace::{Event, Kind, Subject};
use crate::machine::{AckOutcome, Delivery, Handle};
use crate::operations::delivery::DeliveryOps;
use crate::operations::messages::ReceiveRequest;
use crate::replica::SubscriptionKey;

/// The handles of a request, with what the state knew of them before the request changed it.
pub(super) struct TracedHandles {
    subscription: SubscriptionKey,
    time: Timestamp,
    runs: Vec<Run>,
}

/// Adjacent handles of one delivery and queue.
struct Run {
    handles: Vec<Handle>,
    held: Option<(ClientId, Delivery)>,
}

impl TracedHandles {
    fn event(&self, kind: Kind, run: &Run, handles: &[Handle]) -> Option<Event> {
        let first = handles.first()?;
        let subject = Subject::entries(first.queue, handles.iter().map(|handle| handle.offset))?;

        let mut event = Event::new(kind, self.time, &self.subscription.topic, subject);
        event.group = Some(self.subscription.group.clone());
        event.delivery = first.delivery;
        if let Some((client, delivery)) = &run.held {
            event.client = Some(client.clone());
            event.attempt = delivery.attempt;
            event.elapsed_ms = self.time.0.saturating_sub(delivery.since.0);
        }
        Some(event)
    }
}

impl DeliveryOps {
    /// Adds the events of a response: its messages, and those that its filter rejected after their grant.
    pub(crate) fn trace_response(
        &self,
        poll: &ReceiveRequest,
        delivered: impl Iterator<Item = Outgoing>,
        filtered: &[Handle],
    ) {
        if !self.view.may_hold_traced(&poll.topic) {
            return;
        }
        let event = |kind, time, subject| Event {
            group: Some(poll.group.clone()),
            client: Some(poll.client.clone()),
            ..Event::new(kind, time, &poll.topic, subject)
        };

        let delivered = Vec::from_iter(delivered);
        let key = |one: &Outgoing| (one.handle.queue, one.handle.delivery, one.attempt);
        for run in delivered.chunk_by(|first, second| key(first) == key(second)) {
            let Outgoing { handle, since, attempt, .. } = run[0];
            let offsets = run.iter().map(|outgoing| outgoing.handle.offset);
            let Some(subject) = Subject::entries(handle.queue, offsets) else { continue };

            // A renewed delivery lasts as long as its client.
            let due = if poll.auto_renew { Timestamp(0) } else { since.plus(poll.invisible) };
            let started = event(Kind::Delivered, since, subject);
            self.view.traces().add(Event { attempt, delivery: handle.delivery, due, ..started });
        }

        for run in filtered.chunk_by(|first, second| first.queue == second.queue) {
            let offsets = run.iter().map(|handle| handle.offset);
            let Some(subject) = Subject::entries(run[0].queue, offsets) else { continue };
            self.view.traces().add(event(Kind::Filtered, self.view.now(), subject));
        }
    }

    /// Call it before the proposal. `None` unless the topic is traced.
    pub(super) fn look_up_traced(
        &self,
        subscription: &SubscriptionKey,
        handles: &[Handle],
    ) -> Option<TracedHandles> {
        let SubscriptionKey { group, topic } = subscription;
        let key = |handle: &Handle| (handle.queue, handle.delivery);

        let runs = self.view.read(|state| {
            let to_run = |handles: &[Handle]| Run {
                handles: handles.to_vec(),
                held: handles.iter().find_map(|handle| state.delivery_of(group, topic, *handle)),
            };
            let runs = handles.chunk_by(|first, second| key(first) == key(second));
            state.may_hold_traced(topic).then(|| runs.map(to_run).collect())
        })?;
        Some(TracedHandles { subscription: subscription.clone(), time: self.view.now(), runs })
    }

    /// `outcomes` has one item for each handle.
    pub(super) fn trace_acks(&self, traced: &TracedHandles, outcomes: &[AckOutcome]) {
        let mut outcomes = outcomes.iter();

        for run in &traced.runs {
            let (acked, refused): (Vec<Handle>, Vec<Handle>) =
                run.handles.iter().partition(|_| outcomes.next() == Some(&AckOutcome::Acked));

            // Without a record, the message was finished before, and this changed nothing.
            let acked =
                traced.event(Kind::Acknowledged, run, &acked).filter(|_| run.held.is_some());
            for event in acked.into_iter().chain(traced.event(Kind::AckRefused, run, &refused)) {
                self.view.traces().add(event);
            }
        }
    }

    /// The server renews the deliveries of a push consumer, so its change reports a failure.
    pub(super) fn trace_invisible_change(&self, traced: &TracedHandles, invisible: Duration) {
        for run in &traced.runs {
            let is_failure = run.held.as_ref().is_some_and(|(_, delivery)| delivery.auto_renew);
            let kind = if is_failure { Kind::Retry } else { Kind::InvisibleChanged };

            if let Some(event) = traced.event(kind, run, &run.handles) {
                self.view.traces().add(Event { due: traced.time.plus(invisible), ..event });
            }
        }
    }
}
