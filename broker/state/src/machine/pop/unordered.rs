//! Applies `Pop`: delivers messages to a client.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use commitlog::Bug;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, v2};

use super::PopApplier;
use super::commands::{OffsetsByQueue, Pick, Pop};
use crate::machine::base::trace::{Kind, Subject};
use crate::machine::base::{ApplyContext, Effect, Granted, Outcome, Rejection};
use crate::machine::queues::QueueEntry;
use crate::machine::subscriptions::clients::ClientSlot;
use crate::machine::subscriptions::keys::progress;
use crate::machine::subscriptions::{Delivery, InFlightKey, Order, Record};
use crate::store::{self, ConsumerGroupId, TopicId};

/// A granted message whose log position is not resolved yet.
pub(crate) struct Grant {
    pub(crate) offset: QueueOffset,
    pub(crate) attempt: u32,
    /// Number of earlier attempts.
    pub(crate) before: u32,
}

/// The recipient and deadline of a pop's deliveries.
#[derive(Clone, Copy)]
pub(crate) struct Receiver {
    pub(crate) group: ConsumerGroupId,
    pub(crate) topic: TopicId,
    pub(crate) client: ClientSlot,
    pub(crate) auto_renew: bool,
    pub(crate) due: Timestamp,
}

impl PopApplier<'_> {
    pub(crate) fn pop(&mut self, at: ApplyContext, c: &Pop) -> Result<Outcome, store::Error> {
        Ok(self.pop_in_rollout(at, c, &OffsetsByQueue::new())?.0)
    }

    /// Also returns those of `for_others` that the pop has passed. The caller sets them aside.
    pub(crate) fn pop_in_rollout(
        &mut self,
        at: ApplyContext,
        c: &Pop,
        for_others: &OffsetsByQueue,
    ) -> Result<(Outcome, OffsetsByQueue), store::Error> {
        let mut passed = OffsetsByQueue::new();
        let accepted = self.readable(c).and_then(|topic| Ok((topic, self.enabled(&c.group)?)));
        let (topic, group) = match accepted {
            Ok(ids) => ids,
            Err(rejection) => return Ok((Outcome::Rejected(rejection), passed)),
        };
        if self.catalog.receives_in_order(&c.group, &c.topic, self.core.level) {
            // The subscription became ordered after this unordered pop was proposed.
            return Ok((Outcome::Popped { granted: vec![] }, passed));
        }

        let due = at.stamp.plus(Duration::from_millis(c.invisible_ms));
        let client = self.subscriptions.pin_client(&c.client);
        let receiver = Receiver { group, topic, client, auto_renew: c.auto_renew, due };
        let mut granted = Vec::new();
        for pick in &c.picks {
            let mut grants = self.deliver_again(at, receiver, c, pick)?;
            let mut set_aside = for_others.get(&pick.queue).cloned().unwrap_or_default();
            grants.extend(self.deliver_fresh(at, receiver, pick, &mut set_aside));
            if !set_aside.is_empty() {
                passed.entry(pick.queue).or_default().append(&mut set_aside);
            }
            if grants.is_empty() {
                continue;
            }
            self.locate(at, receiver, pick.queue, &grants, &mut granted)?;
            self.core.effects.push(Effect::Visible {
                group: c.group.clone(),
                topic: c.topic.clone(),
                queue: pick.queue,
                at: due,
            });
        }
        self.subscriptions.unpin_client(client);
        Ok((Outcome::Popped { granted }, passed))
    }

    /// Validates the topic and every pick, and returns the topic id.
    fn readable(&self, c: &Pop) -> Result<TopicId, Rejection> {
        let (topic, queues) = self.readable_topic(&c.topic)?;
        for pick in &c.picks {
            check_pick(queues, pick.queue, pick.from..pick.to, pick.fresh.iter().copied())?;
        }
        Ok(topic)
    }

    /// Checks that a topic is readable, and returns its id and queue count.
    pub(super) fn readable_topic(&self, topic: &Topic) -> Result<(TopicId, u32), Rejection> {
        let (id, topic) = self.catalog.topics.find(topic).ok_or(Rejection::TopicNotFound)?;
        match topic.config().permission {
            v2::Permission::Read | v2::Permission::ReadWrite => {}
            v2::Permission::Unspecified | v2::Permission::None | v2::Permission::Write => {
                return Err(Rejection::TopicNotReadable);
            }
        }
        Ok((id, topic.readable()))
    }

    /// Returns the consumer group's id, creating the group if needed. Rejects a disabled group.
    pub(crate) fn enabled(&mut self, group: &ConsumerGroup) -> Result<ConsumerGroupId, Rejection> {
        let id = self.catalog.ensure_group(self.core, group)?;
        if !self.catalog.groups.metadata(id).enabled {
            return Err(Rejection::GroupDisabled);
        }
        Ok(id)
    }

    /// Redelivers the messages whose expired delivery is still the one that the leader saw. A
    /// message without attempts left is dead-lettered instead.
    fn deliver_again(
        &mut self,
        at: ApplyContext,
        to: Receiver,
        c: &Pop,
        pick: &Pick,
    ) -> Result<Vec<Grant>, store::Error> {
        let mut grants = Vec::with_capacity(pick.again.len() + pick.fresh.len());
        for again in &pick.again {
            let place = to.place(pick.queue, again.offset);
            let ended = self.subscriptions.find(&place).map(|record| record.delivery);
            let early = Duration::from_millis(if Bug::B16.is_injected() { 500 } else { 0 });
            let now = at.stamp.plus(early);
            let ended = ended.filter(|d| d.id == again.delivery && d.due <= now);
            let Some(ended) = ended.filter(|ended| !self.awaits_dead_letter(&place, ended.attempt))
            else {
                continue;
            };
            self.subscriptions.trace_delivery_end(self.core, self.catalog, Kind::TimedOut, &place);
            if self.catalog.groups.config(to.group).is_exhausted(ended.attempt)
                && self.dead_letter_applier().move_to_dlq(
                    at.stamp,
                    &c.group,
                    &place,
                    ended.attempt,
                )?
            {
                continue;
            }
            let attempt = ended.attempt.saturating_add(1);
            self.deliver(at, to, &place, attempt, None);
            grants.push(Grant { offset: again.offset, attempt, before: ended.attempt });
        }
        Ok(grants)
    }

    /// Whether a message without attempts left is offloaded. The dead-letter task then moves it.
    pub(super) fn awaits_dead_letter(&self, place: &InFlightKey, attempts: u32) -> bool {
        self.catalog.groups.config(place.group).is_exhausted(attempts)
            && self.catalog.topics.get(place.topic).is_offloaded(place.queue, place.offset)
    }

    /// Delivers messages that are new to the consumer group, and advances its progress over the
    /// evaluated range. Leaves in `set_aside` the messages that it has passed.
    fn deliver_fresh(
        &mut self,
        at: ApplyContext,
        to: Receiver,
        pick: &Pick,
        set_aside: &mut Vec<QueueOffset>,
    ) -> Vec<Grant> {
        let select = |range: &Range<QueueOffset>| {
            pick.fresh.iter().copied().filter(|o| range.contains(o)).map(|o| (o, ())).collect()
        };
        let Some((offsets, _)) =
            self.advance(to, pick.queue, pick.from..pick.to, set_aside, select)
        else {
            return vec![];
        };

        let offsets: Vec<_> = offsets.into_iter().map(|(offset, ())| offset).collect();
        self.subscriptions.put_fresh(
            (to.group, to.topic, pick.queue),
            &offsets,
            to.record(at, 1, None),
        );
        let grant = |offset| {
            let place = to.place(pick.queue, offset);
            let before = self.dead_letters.inherited_attempts(&place);
            let attempt = before.saturating_add(1);
            if before > 0 {
                self.deliver(at, to, &place, attempt, None);
            }
            Grant { offset, attempt, before }
        };
        offsets.into_iter().map(grant).collect()
    }

    /// Advances the group's progress over the evaluated range, as far as in-flight capacity allows.
    /// Returns the messages that `fresh` selects from the newly covered offsets, and the new
    /// progress. `None` if the range has no new offsets. Leaves in `set_aside` the messages that it
    /// has passed.
    pub(crate) fn advance<T>(
        &mut self,
        to: Receiver,
        queue: QueueId,
        evaluated: Range<QueueOffset>,
        set_aside: &mut Vec<QueueOffset>,
        fresh: impl FnOnce(&Range<QueueOffset>) -> Vec<(QueueOffset, T)>,
    ) -> Option<(Vec<(QueueOffset, T)>, QueueOffset)> {
        let head = self.catalog.topics.get(to.topic).head(queue).expect("the queue was checked");
        let next = self.subscriptions.next(to.group, to.topic, queue).max(head.min);
        let end = evaluated.end.min(head.max);
        // Offsets between `next` and `from` were not evaluated: skipping them would lose messages.
        let is_evaluated = evaluated.start <= next && next < end;
        if !is_evaluated
            || self.catalog.is_closed_lane(self.catalog.groups.name(to.group), to.topic)
        {
            set_aside.clear();
            return None;
        }

        let is_for_group = |offset: QueueOffset| {
            let recipient = self.dead_letters.recipient((to.topic, queue, offset));
            recipient.is_none_or(|only| only == to.group)
        };
        let mut fresh = fresh(&(next..end));
        fresh.retain(|(offset, _)| is_for_group(*offset));

        // The next pop resumes at the first message that exceeds the in-flight capacity.
        let capacity = self.subscriptions.capacity(to.group, to.topic, queue);
        let end = fresh.get(capacity).map_or(end, |(offset, _)| *offset);
        fresh.truncate(capacity);

        let is_taken = |offset| fresh.binary_search_by_key(&offset, |(taken, _)| *taken).is_ok();
        set_aside.retain(|&offset| {
            (next..end).contains(&offset) && is_for_group(offset) && !is_taken(offset)
        });

        if next < end {
            self.subscriptions.set_next(to.group, to.topic, queue, end);
            let place = (to.group, to.topic, queue);
            progress::put(&mut self.core.batch, place, end);

            let taken = fresh.iter().map(|(offset, _)| *offset);
            let kept = taken.chain(set_aside.iter().copied());
            let filtered = || Subject::range_without(queue, next..end, BTreeSet::from_iter(kept));
            let held = || Subject::entries(queue, set_aside.iter().copied());
            let Self { subscriptions, core, catalog, .. } = self;
            subscriptions.trace_progress(core, catalog, Kind::Filtered, place, filtered);
            subscriptions.trace_progress(core, catalog, Kind::SetAside, place, held);
        }
        Some((fresh, end))
    }

    pub(crate) fn deliver(
        &mut self,
        at: ApplyContext,
        to: Receiver,
        place: &InFlightKey,
        attempt: u32,
        order: Option<Order>,
    ) {
        self.subscriptions.put(place, to.record(at, attempt, order));
    }

    /// Looks up the log positions of the granted messages. The leader looks up the offloaded ones.
    pub(crate) fn locate(
        &self,
        at: ApplyContext,
        to: Receiver,
        queue: QueueId,
        grants: &[Grant],
        granted: &mut Vec<Granted>,
    ) -> Result<(), store::Error> {
        let topic = self.catalog.topics.get(to.topic);
        let mut offsets: Vec<_> = grants.iter().map(|grant| grant.offset).collect();
        offsets.retain(|offset| !topic.is_offloaded(queue, *offset));
        let mut entries =
            self.queues.entries_at(self.catalog, to.topic, queue, &offsets)?.into_iter();
        granted.extend(grants.iter().map(|grant| {
            let entry = if topic.is_offloaded(queue, grant.offset) { None } else { entries.next() };
            let (position, len) =
                entry.map_or((QueueEntry::OFFLOADED, 0), |entry| (entry.position, entry.len));
            Granted {
                queue,
                offset: grant.offset,
                position,
                len,
                attempt: grant.attempt,
                before: grant.before,
                repeated: false,
                since: at.stamp,
                delivery: at.delivery,
                due: to.due,
            }
        }));
        Ok(())
    }
}

impl Receiver {
    fn record(self, at: ApplyContext, attempt: u32, order: Option<Order>) -> Record {
        let Self { client, auto_renew, due, .. } = self;
        let delivery =
            Delivery { due, since: at.stamp, id: at.delivery, attempt, auto_renew, order };
        Record { delivery, client }
    }

    pub(crate) fn place(&self, queue: QueueId, offset: QueueOffset) -> InFlightKey {
        InFlightKey { group: self.group, topic: self.topic, queue, offset }
    }
}

/// Validates a pick: the queue exists, and the new offsets ascend within the evaluated range.
pub(super) fn check_pick(
    queues: u32,
    queue: QueueId,
    evaluated: Range<QueueOffset>,
    fresh: impl Iterator<Item = QueueOffset> + Clone,
) -> Result<(), Rejection> {
    if queue.0 >= queues {
        return Err(Rejection::QueueNotFound { queues });
    }
    let ascending = fresh.clone().is_sorted_by(|a, b| a < b);
    let in_range = fresh.into_iter().all(|offset| evaluated.contains(&offset));
    if ascending && in_range { Ok(()) } else { Err(Rejection::BadPick) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{
        Script, ack, config, group, handle, message, pick, pop, put_topic, topic,
    };
    use crate::machine::apply::table::Command;
    use crate::machine::base::limits;
    use crate::machine::catalog::TopicConfig;
    use crate::machine::pop::commands::Redelivery;

    fn offsets(granted: &[Granted]) -> Vec<u64> {
        granted.iter().map(|g| g.offset.0).collect()
    }

    fn again(of: &[&Granted]) -> Pick {
        let again = of.iter().map(|g| Redelivery { offset: g.offset, delivery: g.delivery });
        Pick { again: again.collect(), ..pick(0, 0..0, &[]) }
    }

    #[test]
    fn messages_are_handed_out_with_their_place_and_until_when() {
        let mut script = Script::with_messages(3);
        let granted = script.at(100).pops_range(0..2);
        let entries = script.state.scan(&topic(), QueueId(0), QueueOffset(0), 2).unwrap();
        for (granted, entry) in granted.iter().zip(&entries) {
            assert_eq!((granted.position, granted.len), (entry.position, entry.len));
            assert_eq!((granted.attempt, granted.due), (1, Timestamp(60_100)));
        }
        assert_eq!(offsets(&granted), [0, 1]);
        assert_eq!(script.progress(), (2, 0, 2));
        let visible = Effect::Visible {
            group: group(),
            topic: topic(),
            queue: QueueId(0),
            at: Timestamp(60_100),
        };
        assert!(script.effects.contains(&visible));
    }

    #[test]
    fn of_two_pops_of_the_same_messages_each_gets_what_the_other_left() {
        let mut script = Script::with_messages(6);
        assert_eq!(offsets(&script.pops_range(0..3)), [0, 1, 2]);
        assert_eq!(offsets(&script.pops_range(1..5)), [3, 4]);
        assert_eq!(offsets(&script.pops_range(0..5)), [0_u64; 0]);
        assert_eq!(script.progress(), (5, 0, 5));
    }

    #[test]
    fn what_was_not_evaluated_is_not_skipped() {
        let mut script = Script::with_messages(6);
        assert_eq!(offsets(&script.pops_range(3..5)), [0_u64; 0]);
        assert_eq!(script.progress(), (0, 0, 0));
        assert_eq!(offsets(&script.pops_range(0..3)), [0, 1, 2]);
        assert_eq!(offsets(&script.pops_range(3..5)), [3, 4]);
    }

    #[test]
    fn filtered_messages_count_as_consumed() {
        let mut script = Script::with_messages(6);
        let granted = script.pops(pop("worker", vec![pick(0, 0..5, &[1, 3])]));
        assert_eq!(offsets(&granted), [1, 3]);
        assert_eq!(script.progress(), (5, 1, 2));
        script.acks(&[handle(&granted[0])]);
        assert_eq!(script.progress(), (5, 3, 1));
        assert_eq!(offsets(&script.pops(pop("worker", vec![pick(0, 5..6, &[])]))), [0_u64; 0]);
        assert_eq!(script.progress(), (6, 3, 1));
    }

    #[test]
    fn a_range_past_the_end_of_the_queue_stops_there() {
        let mut script = Script::with_messages(2);
        assert_eq!(offsets(&script.pops_range(0..9)), [0, 1]);
        assert_eq!(script.progress(), (2, 0, 2));
        script.appends(0, &[message("late")]);
        assert_eq!(offsets(&script.pops_range(2..9)), [2]);
    }

    #[test]
    fn an_ended_delivery_is_repeated_once_and_counted() {
        let mut script = Script::with_messages(2);
        let first = script.pops_range(0..2);
        let repeat = || pop("other", vec![again(&[&first[1], &first[0]])]);
        assert_eq!(offsets(&script.at(59_999).pops(repeat())), [0_u64; 0]);
        assert!(script.due().is_empty());

        script.at(60_000);
        assert_eq!(script.due(), [0, 1]);
        let second = script.pops(repeat());
        assert_eq!(offsets(&second), [1, 0]);
        assert!(second.iter().all(|g| g.attempt == 2 && g.due == Timestamp(120_000)));
        // The delivery that the leader saw is no longer the latest.
        assert_eq!(offsets(&script.at(999_999).pops(repeat())), [0_u64; 0]);
        assert_eq!(script.progress(), (2, 0, 2));
        let third = script.pops(pop("other", vec![again(&[&second[0]])]));
        assert_eq!(third[0].attempt, 3);
    }

    #[test]
    fn repeated_and_fresh_messages_come_in_one_pop_over_several_queues() {
        let mut script = Script::with_queues(2);
        script.appends(0, &[message("a"), message("b")]);
        script.appends(1, &[message("c")]);
        let first = script.pops_range(0..1);
        script.at(60_000);
        let mixed = Pick { again: again(&[&first[0]]).again, ..pick(0, 1..2, &[1]) };
        let granted = script.pops(pop("worker", vec![pick(1, 0..1, &[0]), mixed]));
        let facts: Vec<_> = granted.iter().map(|g| (g.queue.0, g.offset.0, g.attempt)).collect();
        assert_eq!(facts, [(1, 0, 1), (0, 0, 2), (0, 1, 1)]);
    }

    #[test]
    fn a_pop_that_makes_no_sense_changes_nothing() {
        let mut script = Script::with_messages(9);
        let cases = [
            (pick(0, 0..4, &[2, 1]), Rejection::BadPick),
            (pick(0, 0..4, &[1, 1]), Rejection::BadPick),
            (pick(0, 0..4, &[4]), Rejection::BadPick),
            (pick(0, 2..4, &[1]), Rejection::BadPick),
            (pick(1, 0..4, &[1]), Rejection::QueueNotFound { queues: 1 }),
        ];
        for (bad, rejection) in cases {
            let picks = vec![pick(0, 0..1, &[0]), bad];
            let outcome = script.execute(Command::Pop(pop("worker", picks)));
            assert_eq!(outcome, Outcome::Rejected(rejection));
            assert_eq!(script.state.groups().count(), 0);
        }
        let elsewhere = Pop { topic: "bills".parse().unwrap(), ..pop("worker", vec![]) };
        let outcome = script.execute(Command::Pop(elsewhere));
        assert_eq!(outcome, Outcome::Rejected(Rejection::TopicNotFound));
        let write_only = TopicConfig { permission: v2::Permission::Write, ..config(1, 2) };
        script.execute(put_topic("orders", write_only));
        let outcome = script.execute(Command::Pop(pop("worker", vec![])));
        assert_eq!(outcome, Outcome::Rejected(Rejection::TopicNotReadable));
    }

    #[test]
    fn a_queue_with_too_many_deliveries_waits_for_acks() {
        let full = u64::from(limits::IN_FLIGHT_PER_QUEUE);
        let mut script = Script::with_messages(usize::try_from(full).unwrap() - 1);
        script.appends(0, &vec![message("more"); 3]);
        let step = 32_767;
        let held: Vec<_> = (0..full + 2).step_by(step).collect();
        let mut granted = vec![];
        for from in held {
            granted.extend(script.pops_range(from..(from + step as u64).min(full + 2)));
        }
        assert_eq!(granted.len() as u64, full);
        assert_eq!(script.progress(), (full, 0, limits::IN_FLIGHT_PER_QUEUE));
        assert!(!script.state.has_available(&group(), &topic(), None, script.now()));

        script.execute(ack(&[handle(&granted[9])]));
        let capacity =
            Effect::Visible { group: group(), topic: topic(), queue: QueueId(0), at: script.now() };
        assert_eq!(script.effects, [capacity]);
        assert!(script.state.has_available(&group(), &topic(), None, script.now()));
        assert_eq!(offsets(&script.pops_range(full..full + 2)), [full]);
    }

    #[test]
    fn deliveries_survive_a_restart() {
        let mut script = Script::with_messages(3);
        let granted = script.pops_range(0..3);
        script.acks(&[handle(&granted[1])]);
        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        assert_eq!(script.progress(), (3, 0, 2));
        script.at(60_000);
        assert_eq!(script.due(), [0, 2]);
        let second = script.pops(pop("other", vec![again(&[&granted[0]])]));
        assert_eq!(second[0].attempt, 2);
    }
}
