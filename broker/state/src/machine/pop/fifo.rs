//! Applies `PopFifo`: delivers messages to a client in message group order.
//!
//! The leader assigns each message to a block, but the in-flight deliveries decide here whether a
//! block is free. A block therefore has one holder at a time, whatever was proposed.

use std::{collections::BTreeMap, time::Duration};

use commitlog::Bug;
use proto::{QueueId, QueueOffset, Timestamp, lite::is_lite};

use super::PopApplier;
use super::fifo_commands::{FifoFresh, FifoPick, FifoRedelivery, PopFifo};
use super::unordered::{self, Grant, Receiver};
use crate::machine::base::trace::Kind;
use crate::machine::base::{self, ApplyContext, Effect, Granted, Outcome, level};
use crate::machine::subscriptions::blocks::Block;
use crate::machine::subscriptions::{Delivery, InFlightKey, Order, Record};
use crate::store;

/// The blocks that a command delivers, with the last message of each.
type Taken = BTreeMap<(QueueId, u64), QueueOffset>;

impl PopApplier<'_> {
    pub(crate) fn pop_fifo(
        &mut self,
        at: ApplyContext,
        c: &PopFifo,
    ) -> Result<Outcome, store::Error> {
        let accepted = self.readable_fifo(c).and_then(|topic| {
            let group = self.enabled(&c.group)?;
            Ok((topic, group))
        });
        let (topic, group) = match accepted {
            Ok(ids) => ids,
            Err(rejection) => return Ok(Outcome::Rejected(rejection)),
        };
        if !self.catalog.receives_in_order(&c.group, &c.topic, self.core.level)
            && self.catalog.bound_topic(&c.group) != Some(&c.topic)
        {
            return Ok(Outcome::Popped { granted: vec![] });
        }
        let due = at.stamp.plus(Duration::from_millis(c.invisible_ms));
        let client = self.subscriptions.pin_client(&c.client);
        let to = Receiver { group, topic, client, auto_renew: c.auto_renew, due };
        let mut granted = self.replay(at, to, c)?;
        if granted.is_empty() {
            for pick in &c.picks {
                // The client may have lost the subscription since the leader planned the pop.
                if is_lite(pick.queue)
                    && !self.catalog.is_subscribed(&c.group, &c.topic, &c.client, pick.queue)
                {
                    continue;
                }
                let grants = self.deliver_in_order(at, to, c, pick)?;
                self.locate(at, to, pick.queue, &grants, &mut granted)?;
            }
        }
        self.subscriptions.unpin_client(client);
        let mut queues: Vec<_> = granted.iter().map(|granted| granted.queue).collect();
        queues.dedup();
        for queue in queues {
            let group = c.group.clone();
            let topic = c.topic.clone();
            self.core.effects.push(Effect::Visible { group, topic, queue, at: due });
        }
        Ok(Outcome::Popped { granted })
    }

    fn readable_fifo(&self, c: &PopFifo) -> Result<store::TopicId, base::Rejection> {
        let (topic, queues) = self.readable_topic(&c.topic)?;
        for pick in &c.picks {
            let fresh = pick.fresh.iter().map(|fresh| fresh.offset);
            let lite = is_lite(pick.queue) && self.catalog.bound_topic(&c.group).is_some();
            let queues = if lite { u32::MAX } else { queues };
            unordered::check_pick(queues, pick.queue, pick.from..pick.to, fresh)?;
        }
        Ok(topic)
    }

    /// Replays the deliveries that an earlier attempt of the same call got, with a new deadline.
    fn replay(
        &mut self,
        at: ApplyContext,
        to: Receiver,
        c: &PopFifo,
    ) -> Result<Vec<Granted>, store::Error> {
        let subscription = self.subscriptions.get(to.group, to.topic);
        let (Some(attempt), Some(subscription)) = (c.attempt_id, subscription) else {
            return Ok(vec![]);
        };
        let places: Vec<_> = subscription.in_flight.replayable(attempt, to.client).collect();
        let mut granted = Vec::with_capacity(places.len());
        for (queue, offset) in places {
            let place = to.place(queue, offset);
            let delivery = self.subscriptions.update(&place, |delivery| {
                delivery.due = to.due;
                // Strictly later than before, so that requeuing the first response does not affect
                // this one.
                delivery.since = at.stamp.max(Timestamp(delivery.since.0 + 1));
                delivery.auto_renew = to.auto_renew;
            });
            let attempt = delivery.attempt;
            let before = delivery.attempt;
            let grant = Grant { offset, attempt, before };
            let first = granted.len();
            self.locate(at, to, queue, &[grant], &mut granted)?;
            granted[first].delivery = delivery.id;
            granted[first].since = delivery.since;
            granted[first].repeated = true;
        }
        self.core.unflushed.work += granted.len();
        Ok(granted)
    }

    fn deliver_in_order(
        &mut self,
        at: ApplyContext,
        to: Receiver,
        c: &PopFifo,
        pick: &FifoPick,
    ) -> Result<Vec<Grant>, store::Error> {
        let mut taken = Taken::new();
        let mut grants = Vec::new();
        for again in &pick.again {
            let place = to.place(pick.queue, again.offset);
            let Some(ended) = self.next_of_block(at, to, pick.queue, again, &taken) else {
                continue;
            };
            if self.awaits_dead_letter(&place, ended.counted_attempts())
                && !taken.contains_key(&(pick.queue, again.block))
            {
                continue;
            }
            self.subscriptions.trace_delivery_end(self.core, self.catalog, Kind::TimedOut, &place);
            let behind = taken.insert((pick.queue, again.block), again.offset).is_some();
            if !behind {
                self.end_renewals(&place, again.block);
            }
            if !behind
                && self.catalog.groups.config(to.group).is_exhausted(ended.counted_attempts())
                && self.dead_letter_applier().move_to_dlq(
                    at.stamp,
                    &c.group,
                    &place,
                    ended.attempt,
                )?
            {
                continue;
            }
            // An ordered consumer stops at the first failure, so the later messages were not
            // attempted.
            let attempt = if behind {
                ended.attempt.max(1)
            } else {
                ended.counted_attempts().saturating_add(1)
            };
            let attempt =
                attempt.max(self.dead_letters.inherited_attempts(&place).saturating_add(1));
            self.deliver(at, to, &place, attempt, Some(order(again.block, c)));
            grants.push(Grant { offset: again.offset, attempt, before: ended.attempt });
        }
        grants.extend(self.deliver_fresh_in_order(at, to, c, pick, &mut taken));
        Ok(grants)
    }

    /// Stops renewing the expired deliveries of a block that is delivered again. A late renewal would
    /// revive the former holder's later messages, while the new one processes the first.
    fn end_renewals(&mut self, place: &InFlightKey, block: u64) {
        if self.core.level < level::ONE_RENEWER {
            return;
        }

        let subscription = self.subscriptions.get(place.group, place.topic);
        let block = subscription.and_then(|held| held.in_flight.blocks.get(place.queue, block));
        let delivered: Vec<_> = block.into_iter().flat_map(Block::delivered).collect();
        for offset in delivered {
            let place = InFlightKey { offset, ..*place };
            if self.subscriptions.find(&place).is_some_and(|record| record.delivery.auto_renew) {
                self.subscriptions.update(&place, |delivery| delivery.auto_renew = false);
            }
        }
    }

    /// The expired delivery to repeat, if it is next in its block and the block is free.
    fn next_of_block(
        &self,
        at: ApplyContext,
        to: Receiver,
        queue: QueueId,
        again: &FifoRedelivery,
        taken: &Taken,
    ) -> Option<Delivery> {
        let record = self.subscriptions.find(&to.place(queue, again.offset))?;
        let delivery = record.delivery;
        if delivery.id != again.delivery || at.stamp < delivery.due {
            return None;
        }
        if delivery.order.is_some_and(|order| order.block != again.block) {
            return None;
        }
        let subscription = self.subscriptions.get(to.group, to.topic)?;
        let last = taken.get(&(queue, again.block)).copied();
        if last.is_some_and(|last| again.offset <= last) {
            return None;
        }
        let block = subscription.in_flight.blocks.get(queue, again.block);
        let Some(block) = block else { return Some(delivery) };
        if last.is_none() && at.stamp < block.ready_at() {
            return None;
        }
        let next = block.next(last);
        // A message delivered before the group became FIFO is in no block yet.
        let is_next = match delivery.order {
            Some(_) => next == Some(again.offset),
            None => next.is_none_or(|next| again.offset < next),
        };
        is_next.then_some(delivery)
    }

    /// Delivers new messages whose block is free, records the others as waiting, and advances the
    /// group's progress over both.
    fn deliver_fresh_in_order(
        &mut self,
        at: ApplyContext,
        to: Receiver,
        c: &PopFifo,
        pick: &FifoPick,
        taken: &mut Taken,
    ) -> Vec<Grant> {
        let select = |range: &std::ops::Range<QueueOffset>| {
            let new = pick.fresh.iter().filter(|fresh| range.contains(&fresh.offset));
            new.copied().map(|fresh| (fresh.offset, fresh)).collect()
        };
        let evaluated = pick.from..pick.to;
        let Some((fresh, end)) = self.advance(to, pick.queue, evaluated, &mut Vec::new(), select)
        else {
            return vec![];
        };
        assert!(fresh.iter().all(|(offset, _)| *offset < end), "below the progress");
        let mut grants = Vec::new();
        for (offset, FifoFresh { block, deliver, .. }) in fresh {
            let place = to.place(pick.queue, offset);
            if deliver && self.is_free(to, pick.queue, block, taken) {
                taken.insert((pick.queue, block), offset);
                let attempt = self.dead_letters.inherited_attempts(&place).saturating_add(1);
                self.deliver(at, to, &place, attempt, Some(order(block, c)));
                grants.push(Grant { offset, attempt, before: 0 });
            } else {
                self.mark_waiting(at, to, &place, block);
            }
        }
        grants
    }

    /// Whether a new message at the end of its block can be delivered.
    fn is_free(&self, to: Receiver, queue: QueueId, block: u64, taken: &Taken) -> bool {
        let subscription = self.subscriptions.get(to.group, to.topic);
        let held = subscription.and_then(|s| s.in_flight.blocks.get(queue, block));
        match (held, taken.get(&(queue, block))) {
            (None, _) => true,
            _ if Bug::B17.is_injected() => true,
            (Some(_), None) => false,
            (Some(held), Some(last)) => held.next(Some(*last)).is_none(),
        }
    }

    fn mark_waiting(&mut self, at: ApplyContext, to: Receiver, place: &InFlightKey, block: u64) {
        let delivery = Delivery {
            due: Timestamp(0),
            since: at.stamp,
            id: at.delivery,
            attempt: 0,
            auto_renew: false,
            order: Some(Order { block, attempt_id: None }),
        };
        let shared = self.subscriptions.waiting_record(place, block);
        self.subscriptions.put(place, shared.unwrap_or(Record { delivery, client: to.client }));
    }
}

pub(crate) fn order(block: u64, c: &PopFifo) -> Order {
    Order { block, attempt_id: c.attempt_id }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{self, Script, group, handle, message, put_topic, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::{AckOutcome, Rejection};
    use crate::machine::catalog::commands::groups::Backoff;
    use crate::machine::catalog::{GroupConfig, PutGroup};
    use crate::machine::queues;

    /// A FIFO group, and one queue of messages.
    fn script(count: usize) -> Script {
        let mut script = Script::with_messages(count);
        set_fifo(&mut script, true);
        script
    }

    fn set_fifo(script: &mut Script, fifo: bool) {
        let config = GroupConfig { fifo, max_attempts: 3, backoff: Backoff::default() };
        script.execute(Command::PutGroup(PutGroup { group: group(), config }));
    }

    fn pop(client: &str, attempt_id: Option<u64>, pick: FifoPick) -> PopFifo {
        PopFifo {
            group: group(),
            topic: topic(),
            client: client.parse().unwrap(),
            auto_renew: false,
            invisible_ms: 60_000,
            attempt_id,
            picks: vec![pick],
        }
    }

    /// A pick that delivers consecutive messages of these blocks, starting at `from`.
    fn fresh(from: u64, blocks: &[u64]) -> FifoPick {
        let offsets = (from..).map(QueueOffset);
        let fresh = offsets.zip(blocks).map(|(offset, block)| FifoFresh {
            offset,
            block: *block,
            deliver: true,
        });
        FifoPick {
            queue: QueueId(0),
            from: QueueOffset(from),
            to: QueueOffset(from + blocks.len() as u64),
            again: vec![],
            fresh: fresh.collect(),
        }
    }

    /// A pick that redelivers these offsets of one block, in the state's order.
    fn again(script: &Script, offsets: &[u64], block: u64) -> FifoPick {
        let all = script.state.block_of(&group(), &topic(), QueueId(0), block, usize::MAX);
        let again = all.iter().filter(|held| offsets.contains(&held.offset.0));
        let again = again.map(|h| FifoRedelivery { offset: h.offset, delivery: h.delivery, block });
        FifoPick { again: again.collect(), ..fresh(0, &[]) }
    }

    fn pops(script: &mut Script, pop: PopFifo) -> Vec<(u64, u32)> {
        granted(script, pop).iter().map(|g| (g.offset.0, g.attempt)).collect()
    }

    fn granted(script: &mut Script, pop: PopFifo) -> Vec<Granted> {
        match script.execute(Command::PopFifo(pop)) {
            Outcome::Popped { granted } => granted,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_message_group_has_one_holder_and_the_others_go_past_it() {
        let mut script = script(6);
        assert_eq!(pops(&mut script, pop("a", None, fresh(0, &[1, 2]))), [(0, 1), (1, 1)]);
        // 2 and 3 belong to held groups: they wait, and 4 is delivered.
        assert_eq!(pops(&mut script, pop("b", None, fresh(2, &[1, 2, 3]))), [(4, 1)]);
        let mut script = script.restarted();
        assert_eq!(script.progress(), (5, 0, 3));
        let progress = script.state.progress(&group(), &topic(), QueueId(0)).unwrap();
        assert_eq!((progress.waiting, progress.lag()), (2, 6));
        assert!(script.due().is_empty());
        let waiting = again(&script, &[2], 1);
        assert_eq!(pops(&mut script, pop("b", None, waiting)), []);
    }

    #[test]
    fn the_ack_of_the_last_one_held_frees_the_group() {
        let mut script = script(4);
        let first = granted(&mut script, pop("a", None, fresh(0, &[1, 1])));
        assert_eq!(pops(&mut script, pop("b", None, fresh(2, &[1]))), []);
        assert_eq!(script.acks(&[handle(&first[1])]), [AckOutcome::Acked]);
        assert!(script.due().is_empty(), "the first is held");
        assert_eq!(script.at(5).acks(&[handle(&first[0])]), [AckOutcome::Acked]);
        let visible =
            Effect::Visible { group: group(), topic: topic(), queue: QueueId(0), at: Timestamp(5) };
        assert_eq!(script.effects, [visible]);
        let mut script = script.restarted();
        assert_eq!(script.due(), [2]);
        let next = FifoPick { again: again(&script, &[2], 1).again, ..fresh(3, &[1]) };
        assert_eq!(pops(&mut script, pop("b", None, next)), [(2, 1), (3, 1)]);
    }

    #[test]
    fn a_retry_begins_with_the_first_and_only_when_all_have_ended() {
        let mut script = script(5);
        let held = granted(&mut script, pop("a", None, fresh(0, &[1, 1, 1])));
        script.acks(&[handle(&held[1])]);
        script.changes_invisible(handle(&held[0]), 0);
        let first = again(&script, &[0], 1);
        assert_eq!(pops(&mut script, pop("b", None, first)), [], "2 is held by another");
        assert_eq!(script.state.next_due(&group(), &topic()), Some(Timestamp(60_000)));
        script.at(60_000);
        let second = again(&script, &[2], 1);
        assert_eq!(pops(&mut script, pop("b", None, second)), [], "0 comes before it");
        let both = FifoPick { again: again(&script, &[0, 2], 1).again, ..fresh(3, &[1, 7]) };
        let got = pops(&mut script, pop("b", None, both));
        assert_eq!(got, [(0, 2), (2, 1), (3, 1), (4, 1)]);
    }

    #[test]
    fn new_messages_do_not_overtake_those_that_are_to_be_repeated() {
        let mut script = script(3);
        pops(&mut script, pop("a", None, fresh(0, &[1, 1])));
        script.at(60_000);
        let part = FifoPick { again: again(&script, &[0], 1).again, ..fresh(2, &[1]) };
        assert_eq!(pops(&mut script, pop("b", None, part)), [(0, 2)]);
        assert_eq!(script.progress(), (3, 0, 2));
        let waiting = again(&script, &[1, 2], 1);
        assert_eq!(pops(&mut script, pop("c", None, waiting)), []);
    }

    #[test]
    fn the_same_attempt_gets_the_same_and_another_client_does_not() {
        let mut script = script(4);
        let held = granted(&mut script, pop("a", Some(7), fresh(0, &[1, 2])));
        let mut script = script.restarted();
        script.at(10_000);
        let repeated = granted(&mut script, pop("a", Some(7), fresh(2, &[3])));
        let facts = |g: &Granted| (g.offset, g.attempt, g.delivery, g.position);
        assert_eq!(
            repeated.iter().map(facts).collect::<Vec<_>>(),
            held.iter().map(facts).collect::<Vec<_>>()
        );
        assert!(repeated.iter().all(|g| g.due == Timestamp(70_000)));
        assert_eq!(pops(&mut script, pop("b", Some(7), fresh(2, &[3]))), [(2, 1)]);
        script.acks(&[handle(&held[0])]);
        assert_eq!(pops(&mut script, pop("a", Some(7), fresh(3, &[4]))), [(1, 1)]);
        script.acks(&[handle(&held[1])]);
        assert_eq!(pops(&mut script, pop("a", Some(7), fresh(3, &[4]))), [(3, 1)]);
    }

    /// A retried call arrives late: its deliveries have expired, and another client has received
    /// the first of them.
    #[test]
    fn a_repeated_attempt_gets_nothing_behind_what_another_holds() {
        let mut script = script(4);
        let held = pops(&mut script, pop("a", Some(7), fresh(0, &[1, 1, 2])));
        assert_eq!(held, [(0, 1), (1, 1), (2, 1)]);
        script.at(60_000);
        let first = again(&script, &[0], 1);
        let theirs = granted(&mut script, pop("b", Some(8), first));
        assert_eq!(theirs.len(), 1);
        assert_eq!(pops(&mut script, pop("a", Some(7), fresh(3, &[]))), [(2, 1)]);
        script.acks(&[handle(&theirs[0])]);
        assert_eq!(pops(&mut script, pop("a", Some(7), fresh(3, &[]))), [(1, 1), (2, 1)]);
    }

    /// Logs of level 11 replay as they were applied, with the renewal.
    #[test]
    fn a_late_renewal_revives_nothing_behind_what_another_holds() {
        for (level, revived) in [(level::ONE_RENEWER - 1, 1), (level::ONE_RENEWER, 0)] {
            let mut script = script(2);
            script.execute(Command::RaiseLevel(level::RaiseLevel { level }));
            pops(&mut script, PopFifo { auto_renew: true, ..pop("a", None, fresh(0, &[1, 1])) });

            script.at(60_000);
            let first = again(&script, &[0], 1);
            assert_eq!(pops(&mut script, pop("b", None, first)), [(0, 2)]);

            let renewed = script.restarted().at(60_001).execute(script::renew("a", 0, 60_000));
            assert_eq!(renewed, Outcome::Renewed { count: revived }, "at level {level}");
        }
    }

    #[test]
    fn a_group_whose_order_was_switched_gets_nothing_of_the_other_kind() {
        let mut script = Script::with_messages(4);
        assert_eq!(pops(&mut script, pop("a", None, fresh(0, &[1]))), []);
        let loose = script.pops_range(0..2);
        set_fifo(&mut script, true);
        assert!(script.pops_range(2..4).is_empty());
        script.at(60_000);
        // Messages that were delivered unordered join their block.
        let again = loose.iter().map(|g| FifoRedelivery {
            offset: g.offset,
            delivery: g.delivery,
            block: 1,
        });
        let pick = FifoPick { again: again.rev().collect(), ..fresh(2, &[1]) };
        assert_eq!(pops(&mut script, pop("a", None, pick)), [(1, 2), (2, 1)], "never 0 after 1");
        set_fifo(&mut script, false);
        assert_eq!(script.progress(), (3, 0, 3));
    }

    #[test]
    fn attempts_used_up_make_a_dead_letter_and_what_stood_behind_goes_on() {
        let mut script = script(3);
        pops(&mut script, pop("a", None, fresh(0, &[1, 1])));
        for round in 1..3 {
            script.at(round * 60_000);
            let both = again(&script, &[0, 1], 1);
            let attempt = u32::try_from(round).unwrap() + 1;
            assert_eq!(pops(&mut script, pop("a", None, both)), [(0, attempt), (1, 1)]);
        }
        script.at(180_000);
        let rest = FifoPick { again: again(&script, &[0, 1], 1).again, ..fresh(2, &[1]) };
        assert_eq!(pops(&mut script, pop("a", None, rest)), [(1, 1), (2, 1)]);
        let dlq = "%DLQ%audit".parse().unwrap();
        let dead = script.state.scan(&dlq, QueueId(0), QueueOffset(0), 9).unwrap();
        let alive = script.state.scan(&topic(), QueueId(0), QueueOffset(0), 1).unwrap();
        let place = |e: &queues::QueueEntry| (e.position, e.len);
        assert_eq!(
            dead.iter().map(place).collect::<Vec<_>>(),
            alive.iter().map(place).collect::<Vec<_>>()
        );
        assert!(dead.iter().all(|entry| entry.visible == Timestamp(180_000)));
    }

    #[test]
    fn nonsense_is_refused() {
        let mut script = script(3);
        let bad = FifoPick { to: QueueOffset(0), ..fresh(0, &[1]) };
        let outcome = script.execute(Command::PopFifo(pop("a", None, bad)));
        assert_eq!(outcome, Outcome::Rejected(Rejection::BadPick));
        script.execute(put_topic("bills", script::config(1, 1)));
        script.appends(0, &[message("x")]);
        let elsewhere = FifoPick { queue: QueueId(7), ..fresh(0, &[]) };
        let outcome = script.execute(Command::PopFifo(pop("a", None, elsewhere)));
        assert_eq!(outcome, Outcome::Rejected(Rejection::QueueNotFound { queues: 1 }));
    }
}
