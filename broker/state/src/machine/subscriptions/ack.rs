//! Applies `Ack`: marks delivered messages as consumed.

use super::InFlightApplier;
use super::commands::{Ack, Handle};
use super::keys::in_flight::InFlightKey;
use crate::machine::base::{AckOutcome, ApplyContext, Effect, Outcome, Rejection};
use crate::store::{ConsumerGroupId, TopicId};

impl InFlightApplier<'_> {
    pub(crate) fn ack(&mut self, at: ApplyContext, c: &Ack) -> Outcome {
        let Some(topic) = self.catalog.topics.id(&c.topic) else {
            return Outcome::Rejected(Rejection::TopicNotFound);
        };
        let Some(group) = self.catalog.groups.id(&c.group) else {
            return Outcome::Rejected(Rejection::GroupNotFound);
        };
        let mut outcomes = Vec::with_capacity(c.handles.len());
        for handle in &c.handles {
            let was_full = self.subscriptions.capacity(group, topic, handle.queue) == 0;
            let place = InFlightKey { group, topic, queue: handle.queue, offset: handle.offset };
            let order = self.subscriptions.find(&place).and_then(|r| r.delivery.order);
            let outcome = self.ack_one(at, group, topic, handle);
            outcomes.push(outcome);
            if outcome != AckOutcome::Acked {
                continue;
            }
            // This frees in-flight capacity, so wake the pops that were waiting for it.
            let capacity = was_full.then_some(at.stamp);
            if let Some(visible) = capacity.or_else(|| {
                self.subscriptions.block_ready_at(self.catalog, at.stamp, &place, order)
            }) {
                self.core.effects.push(Effect::Visible {
                    group: c.group.clone(),
                    topic: c.topic.clone(),
                    queue: handle.queue,
                    at: visible,
                });
            }
        }
        Outcome::Acked(outcomes)
    }

    fn ack_one(
        &mut self,
        at: ApplyContext,
        group: ConsumerGroupId,
        topic: TopicId,
        handle: &Handle,
    ) -> AckOutcome {
        let place = InFlightKey { group, topic, queue: handle.queue, offset: handle.offset };
        match self.subscriptions.find(&place) {
            Some(record) => {
                let delivery = record.delivery;
                if delivery.id != handle.delivery || delivery.due <= at.stamp {
                    return AckOutcome::InvalidHandle;
                }
                self.subscriptions.remove(&place);
                AckOutcome::Acked
            }
            // A reset invalidates earlier deliveries. Those of an earlier topic or group with the
            // same name were never valid here.
            None if handle.delivery
                < self.subscriptions.oldest_delivery(self.catalog, group, topic, handle.queue) =>
            {
                AckOutcome::InvalidHandle
            }
            // The message is already consumed, so a repeated ack succeeds.
            None if handle.offset < self.subscriptions.next(group, topic, handle.queue) => {
                AckOutcome::Acked
            }
            None => AckOutcome::InvalidHandle,
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset};

    use super::*;
    use crate::machine::apply::script::{self, Script, ack, group, handle, message, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::AckOutcome::{Acked, InvalidHandle};
    use crate::machine::pop;
    use crate::machine::pop::commands::Pick;

    #[test]
    fn acks_come_in_any_order_and_can_be_repeated() {
        let mut script = Script::with_messages(4);
        let handles: Vec<_> = script.pops_range(0..4).iter().map(handle).collect();
        let steps =
            [(2, (4, 0, 3)), (0, (4, 1, 2)), (0, (4, 1, 2)), (1, (4, 3, 1)), (3, (4, 4, 0))];
        for (which, progress) in steps {
            assert_eq!(script.acks(&[handles[which]]), [Acked]);
            assert_eq!(script.progress(), progress);
        }
        let all = script.restarted().acks(&handles);
        assert_eq!(all, [Acked; 4]);
    }

    #[test]
    fn a_handle_is_invalid_once_its_delivery_has_ended() {
        let mut script = Script::with_messages(2);
        let first = script.pops_range(0..2);
        assert_eq!(script.at(59_999).acks(&[handle(&first[0])]), [Acked]);
        assert_eq!(script.at(60_000).acks(&[handle(&first[1])]), [InvalidHandle]);

        let again =
            pop::commands::Redelivery { offset: QueueOffset(1), delivery: first[1].delivery };
        let repeat = Pick { again: vec![again], ..script::pick(0, 0..0, &[]) };
        let second = script.pops(script::pop("other", vec![repeat]));
        assert_eq!(script.acks(&[handle(&first[1]), handle(&second[0])]), [InvalidHandle, Acked]);
        // Once the message is consumed, an ack with an old handle succeeds too.
        assert_eq!(script.acks(&[handle(&first[1])]), [Acked]);
        assert_eq!(script.progress(), (2, 2, 0));
    }

    #[test]
    fn what_was_never_delivered_cannot_be_acknowledged() {
        let mut script = Script::with_messages(2);
        let granted = script.pops_range(0..1);
        let at = |queue, offset| Handle {
            queue: QueueId(queue),
            offset: QueueOffset(offset),
            delivery: granted[0].delivery,
        };
        assert_eq!(script.acks(&[at(0, 1), at(0, 9), at(7, 0)]), [InvalidHandle; 3]);
        let wrong = Handle { delivery: 1, ..at(0, 0) };
        assert_eq!(script.acks(&[wrong, at(0, 0)]), [InvalidHandle, Acked]);
    }

    #[test]
    fn an_ack_for_nobody_is_rejected() {
        let mut script = Script::with_queues(1);
        script.appends(0, &[message("x")]);
        let rejected = Outcome::Rejected(Rejection::GroupNotFound);
        assert_eq!(script.execute(ack(&[])), rejected);
        script.pops_range(0..1);
        let elsewhere = Ack { group: group(), topic: "bills".parse().unwrap(), handles: vec![] };
        let rejected = Outcome::Rejected(Rejection::TopicNotFound);
        assert_eq!(script.execute(Command::Ack(elsewhere)), rejected);
        assert!(script.state.topic(&topic()).is_some());
    }
}
