//! Serves the receive calls of lite consumers.

use std::{future::poll_fn, pin::pin, sync::Arc, task::Poll, time::Instant};

use proto::v2::{ClientType, MessageType};
use proto::{QueueId, Timestamp};

use super::separation::ANSWER_INTERVAL;
use super::{filter_state::FilterState, receive::PendingPop, reservations::QueueReservation};
use crate::machine::{LiteRejection, Rejection, TopicConfig};
use crate::operations::delivery::DeliveryOps;
use crate::operations::delivery::plan::lite::plan_lite;
use crate::operations::delivery::plan::skipped::Skipped;
use crate::operations::delivery::plan::unordered::Plan;
use crate::operations::messages::ReceiveRequest;
use crate::replica::{Bound, Error, LiteError, Subscriber, SubscriptionKey};

enum ScanResult {
    PendingPop(Box<PendingPop>),
    /// No message is available before this time.
    Wait(Option<Timestamp>),
}

pub(crate) fn is_lite_client(kind: ClientType) -> bool {
    matches!(kind, ClientType::LitePushConsumer | ClientType::LiteSimpleConsumer)
}

impl DeliveryOps {
    /// Whether a poll is for lite topics. Refuses a client, consumer group and topic that do not
    /// fit together, since the client would get the wrong messages or none.
    pub(super) fn is_lite_poll(
        &self,
        poll: &ReceiveRequest,
        topic: &TopicConfig,
    ) -> Result<bool, Error> {
        let kind = self.clients.registry().kind(&poll.client);
        let lite_client = kind.map(is_lite_client);
        let lite_topic = topic.accepts.contains(&MessageType::Lite);
        let refuse = |why: LiteRejection| Err(Rejection::Lite(why).into());
        let (bound, has_lite_topics) = self.view.read(|state| {
            (state.bound_topic(&poll.group).cloned(), state.lite_topic_count(&poll.topic) > 0)
        });
        match bound {
            // After a change of type, lite consumers drain the lite topics and others get the rest.
            Some(bound) if bound == poll.topic && !lite_topic && lite_client != Some(true) => {
                Ok(false)
            }
            Some(bound) if bound == poll.topic && !lite_topic && has_lite_topics => Ok(true),
            _ if lite_client == Some(true) && !lite_topic => refuse(LiteRejection::NotLite),
            Some(_) if poll.topic.is_dead_letters() => Ok(false),
            Some(bound) if bound != poll.topic || lite_client == Some(false) => {
                Err(LiteError::LiteGroup(bound).into())
            }
            Some(_) => Ok(true),
            None if lite_client == Some(true) => refuse(LiteRejection::NotBound),
            // A topic that had another type before can still be drained.
            None if topic.accepts == [MessageType::Lite]
                && self.view.queue_ends(&poll.topic).iter().all(|(_, min, max)| min == max) =>
            {
                Err(LiteError::LiteTopic(poll.topic.clone()).into())
            }
            None => Ok(false),
        }
    }

    /// [`Self::find`] for a lite consumer.
    pub(super) async fn find_lite(
        &self,
        poll: &ReceiveRequest,
        subscription: &SubscriptionKey,
    ) -> Result<Option<PendingPop>, Error> {
        loop {
            // The consumer group can gain or lose its wildcard while the poll waits.
            let subscriber = self.subscriber_of(poll);
            // Both are registered before the scan, so that no wake-up is missed. The wait queue
            // limits the number of polls, and signals a leader change.
            let changed = pin!(subscriber.changed.notified());
            let waiter = self.replica.waiting.join(subscription);
            if self.replica.is_stopping() || self.has_outdated_filter(poll, subscription) {
                return Ok(None);
            }
            self.replica.leading()?;
            if let Err(error) = self.may_consume(poll, self.view.topic(&poll.topic).as_ref()) {
                drop(waiter);
                self.replica.waiting.wake_next(subscription);
                return Err(error);
            }
            let due = match self.scan_lite(poll, subscription, &subscriber).await? {
                ScanResult::PendingPop(pending_pop) => return Ok(Some(*pending_pop)),
                ScanResult::Wait(due) => due,
            };
            let now = Instant::now();
            if now >= poll.wait_until {
                return Ok(None);
            }
            let waiter = waiter.map_err(|_| Error::Overloaded(Bound::LongPolls))?;
            let until = due.map_or(poll.wait_until, |due| {
                poll.wait_until.min(now + due.since(self.view.now()))
            });
            tokio::select! {
                () = changed => {}
                () = waiter.woken() => {}
                () = tokio::time::sleep_until(until.into()) => {}
            }
        }
    }

    fn subscriber_of(&self, poll: &ReceiveRequest) -> Arc<Subscriber> {
        if self.view.read(|state| state.catalog.is_wildcard(&poll.group)) {
            self.view.subscribers().of_wildcard(&poll.group, &poll.topic)
        } else {
            self.view.subscribers().of(&poll.group, &poll.client)
        }
    }

    /// Plans, reserves and proposes under one lock.
    async fn scan_lite(
        &self,
        poll: &ReceiveRequest,
        subscription: &SubscriptionKey,
        subscriber: &Subscriber,
    ) -> Result<ScanResult, Error> {
        let table = self.reservations.at(subscription);
        poll_fn(|context| {
            let mut reserved = table.lock();
            let repeated = |id| self.view.is_repeated(&poll.group, &poll.topic, &poll.client, id);
            let (plan, picks) = if poll.attempt_id.is_some_and(repeated) {
                (Plan::default(), Vec::new())
            } else {
                let pick_request = self.pick_request(poll, QueueId(0), FilterState::All);
                let mut skipped = Skipped::default();
                let plan = self.plan_receive(
                    poll,
                    &mut skipped,
                    &mut reserved,
                    &pick_request,
                    |queues, reserved, request| {
                        plan_lite(
                            queues,
                            &poll.client,
                            &mut subscriber.pending(),
                            reserved,
                            request,
                        )
                    },
                );
                match plan.map(Option::unwrap_or_default) {
                    Ok(mut plan) if plan.picks.is_empty() => {
                        if skipped.awaits_answer {
                            plan.recheck_at(pick_request.now.plus(ANSWER_INTERVAL));
                        }
                        return Poll::Ready(Ok(ScanResult::Wait(plan.due)));
                    }
                    Ok(plan) => (plan.plan, plan.picks),
                    Err(error) => return Poll::Ready(Err(error)),
                }
            };
            self.note_suspects(poll, &mut reserved, &plan);
            let to_reserve =
                picks.iter().map(|pick| (pick.queue, QueueReservation::default())).collect();
            let pending_pop =
                self.propose_in_order(context, poll, &table, &mut reserved, to_reserve, picks);
            Poll::Ready(Ok(ScanResult::PendingPop(pending_pop(plan))))
        })
        .await
    }
}
