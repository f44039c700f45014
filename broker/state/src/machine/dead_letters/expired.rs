//! Applies `DeadLetterExpired`: dead-letters messages whose last attempt timed out, without waiting
//! for a receive.

use super::{DeadLetterApplier, commands::DeadLetterExpired};
use crate::machine::base::trace::Kind;
use crate::machine::base::{ApplyContext, Effect, Outcome, Rejection};
use crate::machine::subscriptions::{Handle, InFlightKey, requeue};
use crate::store;

impl DeadLetterApplier<'_> {
    pub(crate) fn dead_letter_expired(
        &mut self,
        at: ApplyContext,
        c: &DeadLetterExpired,
    ) -> Result<Outcome, store::Error> {
        let Some((group, topic)) =
            self.catalog.groups.id(&c.group).zip(self.catalog.topics.id(&c.topic))
        else {
            return Ok(Outcome::Done);
        };
        for &Handle { queue, offset, delivery: id } in &c.handles {
            let place = InFlightKey { group, topic, queue, offset };
            let Some(delivery) = self.subscriptions.find(&place).map(|record| record.delivery)
            else {
                continue;
            };
            if delivery.id != id
                || self.needs_message((topic, queue, offset))
                || !self.subscriptions.is_expired(self.catalog, &place, &delivery, at.stamp)
            {
                continue;
            }
            self.subscriptions.trace_delivery_end(self.core, self.catalog, Kind::TimedOut, &place);
            if !self.move_to_dlq(at.stamp, &c.group, &place, delivery.attempt)? {
                return Ok(Outcome::Rejected(Rejection::TooManyTopics {
                    max: self.core.limits.topics,
                }));
            }
            // An ordered consumer stops at the first failure, so the next message was not tried.
            if let Some(offset) =
                self.subscriptions.block_at(&place, &delivery).and_then(|block| block.next(None))
            {
                self.subscriptions.update(&InFlightKey { offset, ..place }, |next| {
                    requeue::end(next, at.stamp, next.attempt.saturating_sub(1));
                });
            }
            let group = c.group.clone();
            let topic = c.topic.clone();
            self.core.effects.push(Effect::Visible { group, topic, queue, at: at.stamp });
        }
        Ok(Outcome::Done)
    }
}
