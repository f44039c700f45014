//! Applies `DeadLetterExpired`: dead-letters messages whose last attempt timed out, without waiting
//! for a receive.

use proto::{ConsumerGroup, Timestamp, Topic};

use crate::{
    dead_letters::commands::DeadLetterExpired,
    delivery::{
        commands::in_flight::Handle,
        keys::in_flight::{Delivery, InFlightKey},
        state::{blocks::Block, requeue},
    },
    engine::{ApplyContext, Effect, Outcome, Rejection, State, store},
};

impl State {
    pub(crate) fn dead_letter_expired(
        &mut self,
        at: ApplyContext,
        c: &DeadLetterExpired,
    ) -> Result<Outcome, store::Error> {
        let Some((group, topic)) = self.groups.id(&c.group).zip(self.topics.id(&c.topic)) else {
            return Ok(Outcome::Done);
        };
        for &Handle { queue, offset, delivery: id } in &c.handles {
            let place = InFlightKey { group, topic, queue, offset };
            let Some(delivery) = self.subscriptions.find(&place).map(|record| record.delivery)
            else {
                continue;
            };
            if delivery.id != id || !self.is_expired(&place, &delivery, at.stamp) {
                continue;
            }
            if !self.move_to_dlq(at.stamp, &c.group, &place, delivery.attempt)? {
                return Ok(Outcome::Rejected(Rejection::TooManyTopics { max: self.limits.topics }));
            }
            // An ordered consumer stops at the first failure, so the next message was not tried.
            if let Some(offset) =
                self.block_at(&place, &delivery).and_then(|block| block.next(None))
            {
                self.subscriptions.update(&InFlightKey { offset, ..place }, |next| {
                    requeue::end(next, at.stamp, next.attempt.saturating_sub(1));
                });
            }
            let (group, topic) = (c.group.clone(), c.topic.clone());
            self.change.effects.push(Effect::Visible { group, topic, queue, at: at.stamp });
        }
        Ok(Outcome::Done)
    }

    fn block_at(&self, place: &InFlightKey, delivery: &Delivery) -> Option<&Block> {
        self.subscriptions
            .get(place.group, place.topic)?
            .in_flight
            .blocks
            .get(place.queue, delivery.order?.block)
    }

    /// Whether the message would be redelivered at `now`, if it had an attempt left.
    fn is_expired(&self, place: &InFlightKey, delivery: &Delivery, now: Timestamp) -> bool {
        let is_next =
            |block: &Block| block.next(None) == Some(place.offset) && block.ready_at() <= now;
        self.groups.config(place.group).is_exhausted(delivery.counted_attempts())
            && delivery.due <= now
            && self.block_at(place, delivery).is_none_or(is_next)
    }

    /// One command of up to `limit` handles for each subscription that has such messages.
    pub(crate) fn expired_deliveries(
        &self,
        now: Timestamp,
        limit: usize,
    ) -> Vec<DeadLetterExpired> {
        let commands = self.subscriptions.due(now).filter_map(|((group, topic), subscription)| {
            let handles: Vec<_> = subscription
                .in_flight
                .ended_from_attempt(self.groups.config(group).max_attempts, now)
                .filter(|&(queue, offset, record)| {
                    self.is_expired(
                        &InFlightKey { group, topic, queue, offset },
                        &record.delivery,
                        now,
                    )
                })
                .map(|(queue, offset, record)| Handle {
                    queue,
                    offset,
                    delivery: record.delivery.id,
                })
                .take(limit)
                .collect();
            let (group, topic) = (self.groups.name(group), self.topics.get(topic).name());
            (!handles.is_empty()).then(|| DeadLetterExpired {
                group: group.clone(),
                topic: topic.clone(),
                handles,
            })
        });
        commands.collect()
    }

    /// Whether a handle is of the last attempt of an auto-renewed, unordered delivery.
    pub(crate) fn is_last_push_attempt(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        handle: Handle,
    ) -> bool {
        let Some((group, topic)) = self.groups.id(group).zip(self.topics.id(topic)) else {
            return false;
        };
        let place = InFlightKey { group, topic, queue: handle.queue, offset: handle.offset };
        self.subscriptions.find(&place).map(|record| record.delivery).is_some_and(|delivery| {
            delivery.auto_renew
                && delivery.order.is_none()
                && self.groups.config(group).is_exhausted(delivery.attempt)
        })
    }
}
