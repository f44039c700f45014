//! Moves messages to a consumer group's dead-letter queue. The new entry points to the message's
//! existing log position.

use std::collections::BTreeSet;

use commitlog::position::LogOffset;
use proto::queues::is_internal;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, v2};

use super::commands::{
    AppendDeadLetter, DEAD_LETTER_QUEUE as QUEUE, DeadLetter, dead_letter_placement,
    dead_letter_topic,
};
use super::keys::dead_letter::Origin;
use super::with_message::MessageInLog;
use super::{DeadLetterApplier, keys};
use crate::machine::base::trace::Kind;
use crate::machine::base::{ApplyContext, Effect, Outcome, Rejection, level};
use crate::machine::catalog::{self, TopicConfig};
use crate::machine::queues::{self, Entry};
use crate::machine::subscriptions::InFlightKey;
use crate::store::{self, TopicId};

impl DeadLetterApplier<'_> {
    pub(crate) fn dead_letter(
        &mut self,
        at: ApplyContext,
        c: &DeadLetter,
    ) -> Result<Outcome, store::Error> {
        let Some(topic) = self.catalog.topics.id(&c.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let Some(group) = self.catalog.groups.id(&c.group) else {
            return Ok(Outcome::Rejected(Rejection::GroupNotFound));
        };
        let place = InFlightKey { group, topic, queue: c.handle.queue, offset: c.handle.offset };
        let Some(record) = self.subscriptions.find(&place) else {
            let known =
                self.subscriptions.oldest_delivery(self.catalog, group, topic, c.handle.queue)
                    <= c.handle.delivery;
            let next = self.subscriptions.next(group, topic, c.handle.queue);
            let done = known && c.handle.offset < next;
            return Ok(if done {
                Outcome::DeadLettered
            } else {
                Outcome::Rejected(Rejection::InvalidHandle)
            });
        };
        let delivery = record.delivery;
        if delivery.id != c.handle.delivery || delivery.due <= at.stamp {
            return Ok(Outcome::Rejected(Rejection::InvalidHandle));
        }
        if self.needs_message((topic, place.queue, place.offset)) {
            return Ok(Outcome::Rejected(Rejection::NeedsMessage));
        }
        if !self.move_to_dlq(at.stamp, &c.group, &place, delivery.attempt)? {
            return Ok(Outcome::Rejected(Rejection::TooManyTopics {
                max: self.core.limits.topics,
            }));
        }
        if let Some(visible) =
            self.subscriptions.block_ready_at(self.catalog, at.stamp, &place, delivery.order)
        {
            let group = c.group.clone();
            let topic = c.topic.clone();
            let queue = place.queue;
            self.core.effects.push(Effect::Visible { group, topic, queue, at: visible });
        }
        Ok(Outcome::DeadLettered)
    }

    pub(crate) fn append_dead_letter(
        &mut self,
        at: ApplyContext,
        c: &AppendDeadLetter,
    ) -> Result<Outcome, store::Error> {
        let Some(topic) = self.catalog.topics.id(&c.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let Some(letters) = self.ensure_dead_letter_topic(&c.group, topic) else {
            return Ok(Outcome::Rejected(Rejection::TooManyTopics {
                max: self.core.limits.topics,
            }));
        };
        let len = c.message.bytes.len() as u64;
        let position = LogOffset(at.end.0 - len);
        let placed = self.queues.append_once(
            self.core,
            self.catalog,
            letters,
            QUEUE,
            &c.message,
            position,
        )?;
        if !placed.repeated {
            self.queues.retained.add(letters, position, 1, len);
            self.queues.grown.entry((letters, QUEUE)).or_insert(placed.offset);
            let effect = Effect::Appended { topic: dead_letter_topic(&c.group), queue: QUEUE };
            self.core.effects.push(effect);
            let origin =
                Origin { topic, queue: c.queue, offset: QueueOffset(0), attempts: c.attempts };
            keys::dead_letter::put(&mut self.core.batch, (letters, QUEUE, placed.offset), &origin);
            self.dead_letters.origins.insert((letters, QUEUE, placed.offset), origin);
        }
        Ok(Outcome::Appended { stamp: at.stamp, messages: vec![placed] })
    }

    /// Moves an in-flight message to the dead-letter queue. Returns false and changes nothing if
    /// that queue cannot be created.
    pub(crate) fn move_to_dlq(
        &mut self,
        stamp: Timestamp,
        group: &ConsumerGroup,
        place: &InFlightKey,
        attempts: u32,
    ) -> Result<bool, store::Error> {
        let InFlightKey { topic, queue, offset, .. } = *place;
        let found = self.message_in_log((topic, queue, offset))?;
        let origin = Origin { topic, queue, offset, attempts };
        let Some(letter) = self.add_dead_letter(stamp, group, found, origin) else {
            return Ok(false);
        };
        self.queues.copy_retry(self.core, self.catalog, (topic, queue, offset), letter)?;
        self.subscriptions.trace_delivery_end(self.core, self.catalog, Kind::DeadLettered, place);
        self.subscriptions.remove(place);
        Ok(true)
    }

    /// Adds a dead letter that points to an entry's message. Returns `None` and changes nothing if
    /// the dead-letter queue cannot be created.
    pub(super) fn add_dead_letter(
        &mut self,
        stamp: Timestamp,
        group: &ConsumerGroup,
        message: MessageInLog,
        origin: Origin,
    ) -> Option<queues::EntryKey> {
        let dlq = self.ensure_dead_letter_topic(group, origin.topic)?;
        let letter = (dlq, QUEUE, self.enqueue_existing(stamp, dlq, QUEUE, message));
        keys::dead_letter::put(&mut self.core.batch, letter, &origin);
        self.dead_letters.origins.insert(letter, origin);
        Some(letter)
    }

    /// Adds an entry to a queue for a message that is in the log already.
    pub(super) fn enqueue_existing(
        &mut self,
        stamp: Timestamp,
        topic: TopicId,
        queue: QueueId,
        message: MessageInLog,
    ) -> QueueOffset {
        let MessageInLog { position, len, tag_hash, checksum } = message;
        self.queues.retained.add(topic, position, 1, len.into());

        let entry = Entry { position, len, tag_hash, visible: stamp };
        let head = self.catalog.topics.get(topic).head(queue).expect("the queue was checked").max;
        let offset = self.queues.enqueue(self.catalog, topic, queue, entry, checksum);
        self.queues.grown.entry((topic, queue)).or_insert(head);

        // Retry and dead-letter topics hold nothing but repeats, so their size limits count them.
        let name = self.catalog.topics.get(topic).name().clone();
        if self.core.level >= level::UNCOUNTED_COPIES && !is_internal(&name) {
            self.dead_letters.copies.add(&mut self.core.batch, (topic, queue, offset), entry.len);
        }

        self.core.effects.push(Effect::Appended { topic: name, queue });
        self.catalog.trace_entry(self.core, Kind::Resent, (topic, queue, offset));
        self.core.unflushed.work += 1;
        offset
    }

    /// Returns the group's dead-letter topic, creating it if needed. `None` at the topic or queue
    /// limit.
    fn ensure_dead_letter_topic(
        &mut self,
        group: &ConsumerGroup,
        origin: TopicId,
    ) -> Option<TopicId> {
        let placement = dead_letter_placement(&self.catalog.topics.get(origin).config().placement);
        let topic = dead_letter_topic(group);
        let Some((id, known)) = self.catalog.topics.find(&topic) else {
            let full = self.catalog.topics.len() >= self.core.limits.topics as usize
                || self.catalog.topics.queues() >= self.core.limits.queues;
            return (!full).then(|| self.add_dead_letter_topic(topic, placement));
        };
        // Consumers look for dead letters on every broker group that hosts the group's topics.
        let mut config = known.config().clone();
        let hosts: BTreeSet<_> = config.placement.iter().map(|(name, _)| name).collect();
        let room = TopicConfig::MAX_PLACEMENT.saturating_sub(config.placement.len());
        let more = placement.into_iter().filter(|(name, _)| !hosts.contains(name));
        let more: Vec<_> = more.take(room).collect();
        if !more.is_empty() {
            config.version = config.version.saturating_add(more.len() as u64);
            config.placement.extend(more);
            config.placement.sort();
            catalog::keys::topic::put(&mut self.core.batch, id, &topic, &config);
            self.catalog.topics.replace(id, config);
            self.catalog.topic_changed(self.core, topic);
        }
        Some(id)
    }

    fn add_dead_letter_topic(
        &mut self,
        topic: Topic,
        placement: Vec<(proto::BrokerName, u32)>,
    ) -> TopicId {
        let config = TopicConfig {
            queues: 1,
            // Only the server puts messages there.
            permission: v2::Permission::Read,
            accepts: vec![v2::MessageType::Normal],
            // The version grows with the number of broker groups that host the topic.
            version: placement.len() as u64,
            placement,
        };
        self.catalog.add_topic(self.core, topic, config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{
        Script, config, group, handle, message, pick, pop, put_topic, topic,
    };
    use crate::machine::apply::table::Command;
    use crate::machine::base::{self, AckOutcome};
    use crate::machine::catalog::{GroupConfig, PutGroup};
    use crate::machine::dead_letters::commands::Redrive;
    use crate::machine::pop::commands::{Pick, Redelivery};
    use crate::machine::subscriptions::Handle;

    fn dlq() -> Topic {
        "%DLQ%audit".parse().unwrap()
    }

    fn dead_letters(script: &mut Script, handle: Handle) -> Outcome {
        script.execute(Command::DeadLetter(DeadLetter { group: group(), topic: topic(), handle }))
    }

    fn redrives(script: &mut Script, from: u64, count: u32) -> Outcome {
        let from = QueueOffset(from);
        script.execute(Command::Redrive(Redrive { topic: dlq(), queue: QUEUE, from, count }))
    }

    fn positions(script: &Script, topic: &Topic) -> Vec<u64> {
        let all = script.state.scan(topic, QUEUE, QueueOffset(0), 99).unwrap();
        all.iter().map(|entry| entry.position.0).collect()
    }

    const INVALID: Outcome = Outcome::Rejected(Rejection::InvalidHandle);

    #[test]
    fn a_message_given_up_is_in_the_dead_letter_queue_once() {
        let mut script = Script::with_messages(2);
        let held = script.pops_range(0..2);
        assert_eq!(dead_letters(script.at(5), handle(&held[1])), Outcome::DeadLettered);
        assert_eq!(dead_letters(&mut script, handle(&held[1])), Outcome::DeadLettered, "again");
        assert_eq!(script.acks(&[handle(&held[1])]), [AckOutcome::Acked]);
        let script = script.restarted();
        assert_eq!(script.progress(), (2, 0, 1));
        assert_eq!(positions(&script, &dlq()), positions(&script, &topic())[1..]);
        let config = script.state.topic(&dlq()).unwrap().config().clone();
        assert_eq!((config.queues, config.permission), (1, v2::Permission::Read));
        assert_eq!(config.placement, [("broker-a".parse().unwrap(), 1)]);
    }

    #[test]
    fn who_does_not_hold_it_cannot_give_it_up() {
        let mut script = Script::with_messages(2);
        let held = script.pops_range(0..1);
        let never = Handle { offset: QueueOffset(1), ..handle(&held[0]) };
        assert_eq!(dead_letters(&mut script, never), INVALID);
        assert_eq!(dead_letters(&mut script, Handle { delivery: 1, ..handle(&held[0]) }), INVALID);
        assert_eq!(dead_letters(script.at(60_000), handle(&held[0])), INVALID, "it has ended");
        assert_eq!(script.state.topic(&dlq()).map(|topic| topic.config().queues), None);
    }

    #[test]
    fn attempts_used_up_make_a_dead_letter() {
        let mut script = Script::with_messages(1);
        let config = GroupConfig { max_attempts: 2, ..GroupConfig::default() };
        script.execute(Command::PutGroup(PutGroup { group: group(), config }));
        let mut last = script.pops_range(0..1);
        let again = |of: &base::Granted| {
            let again = vec![Redelivery { offset: of.offset, delivery: of.delivery }];
            pop("worker", vec![Pick { again, ..pick(0, 0..0, &[]) }])
        };
        last = script.at(60_000).pops(again(&last[0]));
        assert_eq!(last[0].attempt, 2);
        assert!(script.at(120_000).pops(again(&last[0])).is_empty());
        assert_eq!(script.progress(), (1, 1, 0));
        assert_eq!(positions(&script, &dlq()), positions(&script, &topic()));
        let appended = Effect::Appended { topic: dlq(), queue: QUEUE };
        assert!(script.effects.contains(&appended));
    }

    #[test]
    fn dead_letters_go_back_in_order_and_once() {
        let mut script = Script::with_messages(3);
        let held = script.pops_range(0..3);
        held.iter().rev().for_each(|g| drop(dead_letters(&mut script, handle(g))));
        let mut script = script.restarted();
        let next = QueueOffset(2);
        assert_eq!(redrives(script.at(9), 0, 2), Outcome::Redriven { count: 2, next });
        let stale = Outcome::Rejected(Rejection::StaleRedrive { next });
        assert_eq!(redrives(&mut script, 0, 2), stale);
        let mut script = script.restarted();
        assert_eq!(script.state.redriven_to(&dlq(), QUEUE), next);
        let next = QueueOffset(3);
        assert_eq!(redrives(&mut script, 2, 9), Outcome::Redriven { count: 1, next });
        assert_eq!(redrives(&mut script, 3, 9), Outcome::Redriven { count: 0, next });
        let all = positions(&script, &topic());
        let (before, after) = all.split_at(3);
        assert_eq!(after, [before[2], before[1], before[0]]);
        let entry = script.state.entry(&topic(), QUEUE, QueueOffset(3)).unwrap().unwrap();
        assert_eq!(entry.visible, Timestamp(9));
    }

    #[test]
    fn dead_letters_of_more_places_make_the_topic_known_there() {
        let mut script = Script::with_messages(1);
        let mut wide = config(1, 2);
        wide.placement.push(("broker-b".parse().unwrap(), 4));
        let held = script.pops_range(0..1);
        dead_letters(&mut script, handle(&held[0]));
        script.execute(put_topic("orders", wide));
        script.appends(0, &[message("more")]);
        let held = script.pops_range(1..2);
        dead_letters(&mut script, handle(&held[0]));
        let config = script.state.topic(&dlq()).unwrap().config().clone();
        assert_eq!((config.placement.len(), config.version), (2, 2));
    }

    #[test]
    fn the_dead_letter_topic_stops_growing_at_the_largest_placement_and_version() {
        let hosts = |prefix: &str| {
            let host = |number| (format!("{prefix}{number:05}").parse().unwrap(), 1);
            (0..40_000).map(host).collect()
        };
        let mut script = Script::new();
        let letters = dead_letter_topic(&group());
        for (name, prefix) in [("orders", "a"), (letters.as_str(), "b")] {
            let config = TopicConfig { placement: hosts(prefix), ..config(1, u64::MAX) };
            script.execute(put_topic(name, config));
        }
        let letter = AppendDeadLetter {
            group: group(),
            topic: topic(),
            queue: QUEUE,
            attempts: 1,
            message: message("m"),
        };
        let outcome = script.execute(Command::AppendDeadLetter(letter));
        assert!(matches!(outcome, Outcome::Appended { .. }), "{outcome:?}");
        let config = script.state.topic(&letters).unwrap().config();
        assert_eq!((config.placement.len(), config.version), (usize::from(u16::MAX), u64::MAX));
    }
}
