//! Applies `MoveRetries`, and finds the retries that a change of protocol leaves behind.

use proto::{ConsumerGroup, Queue, QueueId, QueueOffset, Topic, remoting};

use crate::{
    dead_letters::{
        commands::{MoveRetries, MovedRetry, SendBack},
        keys::{
            dead_letter::{EntryKey, Origin},
            exclusive::Recipient,
        },
    },
    delivery::{
        self,
        keys::in_flight::{Delivery, InFlightKey},
    },
    engine::{
        ApplyContext, Outcome, Rejection, State,
        store::{self, ConsumerGroupId},
    },
    topics::{keys::consume_queue::Entry, state::entries::QueueEntry},
};

const QUEUE: QueueId = SendBack::QUEUE;

impl State {
    pub(crate) fn move_retries(
        &mut self,
        at: ApplyContext,
        c: &MoveRetries,
    ) -> Result<Outcome, store::Error> {
        let found = self.topics.find(&remoting::retry_topic(&c.group));
        let Some((topic, held)) = found.and_then(|(id, it)| Some((id, it.offsets(QUEUE)?))) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let Some(group) = self.groups.id(&c.group) else {
            return Ok(Outcome::Rejected(Rejection::GroupNotFound));
        };
        let mut next = self.subscriptions.next(group, topic, QUEUE).max(held.start);
        if c.from != next {
            return Ok(Outcome::Rejected(Rejection::StaleRedrive { next }));
        }
        let mut count = 0;
        for retry in &c.retries {
            if next >= held.end || !self.move_retry(at, group, (topic, QUEUE, next), retry)? {
                break;
            }
            (count, next) = (count + 1, next.next());
        }
        self.subscriptions.set_next(group, topic, QUEUE, next);
        delivery::keys::progress::put(&mut self.change.batch, (group, topic, QUEUE), next);
        Ok(Outcome::Redriven { count, next })
    }

    /// Dead-letters the retry if the group does not consume its topic here: a client chooses the
    /// `RETRY_TOPIC` of a copy. False if that fails too.
    fn move_retry(
        &mut self,
        at: ApplyContext,
        group: ConsumerGroupId,
        from: EntryKey,
        retry: &MovedRetry,
    ) -> Result<bool, store::Error> {
        let (found, attempts) = (self.entries_at(from.0, from.1, &[from.2])?[0], retry.attempts);
        let target = self.topics.find(&retry.topic).filter(|(id, topic)| {
            *id != from.0 && topic.readable() > 0 && self.subscriptions.get(group, *id).is_some()
        });
        let Some((topic, queue)) = target.map(|(id, it)| (id, it.target_queue(retry.queue))) else {
            let origin = Origin { topic: from.0, queue: from.1, offset: from.2, attempts };
            let name = self.groups.name(group).clone();
            return match self.add_dead_letter(at.stamp, &name, &found, origin) {
                Some(letter) => self.copy_retry(from, letter).map(|()| true),
                None => Ok(false),
            };
        };
        let QueueEntry { position, len, tag_hash, .. } = found;
        self.retained.add(topic, position, 1, len.into());
        let entry = Entry { position, len, tag_hash, visible: at.stamp };
        let offset = self.enqueue_existing(topic, queue, entry);
        self.make_exclusive((topic, queue, offset), Recipient { group, attempts });
        Ok(true)
    }

    /// The attempts that receives and pops have made at each of these messages, or that it was moved
    /// here with. Empty if none has any.
    pub(crate) fn attempts_so_far(
        &self,
        (group, topic, queue): (&ConsumerGroup, &Topic, QueueId),
        offsets: impl Iterator<Item = QueueOffset>,
    ) -> Vec<u32> {
        let Some((group, topic)) = self.groups.id(group).zip(self.topics.id(topic)) else {
            return Vec::new();
        };
        let in_flight = self.subscriptions.get(group, topic).map_or(0, |it| it.of(queue).in_flight);
        if in_flight == 0 && self.exclusive.is_empty() {
            return Vec::new();
        }
        let attempts = |offset| {
            let place = InFlightKey { group, topic, queue, offset };
            let made = self.subscriptions.find(&place).map_or(0, |it| it.delivery.attempt);
            made.max(self.inherited_attempts(&place))
        };
        offsets.map(attempts).collect()
    }

    /// The first unacknowledged deliveries of a queue, up to `limit` and to the first ordered one.
    pub(crate) fn unordered_deliveries(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        limit: usize,
    ) -> Vec<(QueueOffset, Delivery)> {
        let ids = self.groups.id(group).zip(self.topics.id(&queue.topic));
        let subscription = ids.and_then(|(group, topic)| self.subscriptions.get(group, topic));
        let all = subscription.into_iter().flat_map(|it| it.in_flight.deliveries_of(queue.id));
        all.take_while(|(_, delivery)| delivery.order.is_none()).take(limit).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        dead_letters::commands::dead_letter_topic,
        engine::{
            Added, Command,
            state::script::{Script, commit, config, group, message, put_topic, topic},
        },
        send::commands::Append,
    };

    fn command(from: u64, targets: &[(&str, u32)]) -> Added {
        let retry = |(topic, attempts): &(&str, u32)| MovedRetry {
            topic: topic.parse().unwrap(),
            queue: QUEUE,
            attempts: *attempts,
        };
        let (from, retries) = (QueueOffset(from), targets.iter().map(retry).collect());
        Added::MoveRetries(MoveRetries { group: group(), from, retries })
    }

    #[test]
    fn golden() {
        let bytes = b"\xa1\0\x05audit\0\0\0\0\0\0\0\x02\0\x01\0\x01t\0\0\0\0\0\0\0\x03";
        assert_eq!(command(2, &[("t", 3)]).encode().concat(), bytes);
        assert_eq!(Added::decode(bytes[..].into()), Ok(command(2, &[("t", 3)])));
    }

    #[test]
    fn retries_move_once_with_their_attempts_and_never_into_a_foreign_topic() {
        let (mut script, retries) = (Script::with_messages(1), remoting::retry_topic(&group()));
        script.execute(commit(0, 1));
        script.execute(put_topic(retries.as_str(), config(1, 1)));
        script.execute(put_topic("foreign", config(1, 1)));
        let messages = vec![message("x"); 3];
        script.execute(Command::Append(Append { topic: retries, queue: QUEUE, messages }));

        let name = topic();
        let all = command(0, &[(name.as_str(), 2), ("foreign", 1), (name.as_str(), 5)]);
        let next = QueueOffset(3);
        assert_eq!(script.execute_added(&all), Outcome::Redriven { count: 3, next });
        assert_eq!(script.execute_added(&all), Outcome::Rejected(Rejection::StaleRedrive { next }));
        assert_eq!(script.state.pending_dead_letters(&dead_letter_topic(&group())), 1);

        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        let attempts: Vec<_> = script.pops_range(1..3).iter().map(|it| it.attempt).collect();
        assert_eq!(attempts, [3, 6]);
    }
}
