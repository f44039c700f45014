//! Applies `MoveRetries`, and finds the retries that a change of protocol leaves behind.

use proto::{QueueId, remoting};

use super::DeadLetterApplier;
use super::commands::{MoveRetries, MovedRetry, SendBack};
use super::keys::dead_letter::Origin;
use super::keys::exclusive::Recipient;
use crate::machine::base::{ApplyContext, Outcome, Rejection};
use crate::machine::queues::EntryKey;
use crate::machine::subscriptions::keys::progress;
use crate::store::{self, ConsumerGroupId, TopicId};

const QUEUE: QueueId = SendBack::QUEUE;

impl DeadLetterApplier<'_> {
    pub(crate) fn move_retries(
        &mut self,
        at: ApplyContext,
        c: &MoveRetries,
    ) -> Result<Outcome, store::Error> {
        let found = self.catalog.topics.find(&remoting::retry_topic(&c.group));
        let Some((topic, held)) = found.and_then(|(id, topic)| Some((id, topic.offsets(QUEUE)?)))
        else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let Some(group) = self.catalog.groups.id(&c.group) else {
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
            // A member of a lane may come back with an older offset.
            if self.catalog.lanes.get(&c.group).is_some() {
                self.dead_letters.withdraw(self.core, (topic, QUEUE, next));
            }
            count += 1;
            next = next.next();
        }
        self.subscriptions.set_next(group, topic, QUEUE, next);
        progress::put(&mut self.core.batch, (group, topic, QUEUE), next);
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
        if self.dead_letters.withdrawn_until(from).is_some() {
            return Ok(true);
        }

        let found = self.message_in_log(from)?;
        let attempts = retry.attempts;
        let target =
            self.catalog.topics.find(&retry.topic).filter(|(id, topic)| {
                *id != from.0 && topic.readable() > 0 && self.reads(group, *id)
            });
        let Some((topic, queue)) = target.map(|(id, topic)| (id, topic.target_queue(retry.queue)))
        else {
            let origin = Origin { topic: from.0, queue: from.1, offset: from.2, attempts };
            let name = self.catalog.groups.name(group).clone();
            return match self.add_dead_letter(at.stamp, &name, found, origin) {
                Some(letter) => {
                    self.queues.copy_retry(self.core, self.catalog, from, letter).map(|()| true)
                }
                None => Ok(false),
            };
        };
        let offset = self.enqueue_existing(at.stamp, topic, queue, found);

        // The attempts of a lane do not count against its base.
        let recipient = self.catalog.recipient(group, topic);
        let attempts = if recipient == group { attempts } else { 0 };
        let recipient = Recipient { group: recipient, attempts };
        self.dead_letters.make_exclusive(self.core, (topic, queue, offset), recipient);
        Ok(true)
    }

    /// Whether the recipient of a consumer group's retries reads a topic, or has lanes that did.
    fn reads(&self, group: ConsumerGroupId, topic: TopicId) -> bool {
        let recipient = self.catalog.recipient(group, topic);
        let name = self.catalog.groups.name(recipient);

        self.subscriptions.get(recipient, topic).is_some()
            || self.catalog.lanes.division(name, topic).is_some()
    }
}

#[cfg(test)]
mod tests {
    use proto::QueueOffset;

    use super::*;
    use crate::machine::apply::script::{Script, commit, config, group, message, put_topic, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::dead_letters::commands::dead_letter_topic;
    use crate::machine::queues::Append;

    fn command(from: u64, targets: &[(&str, u32)]) -> Command {
        let retry = |(topic, attempts): &(&str, u32)| MovedRetry {
            topic: topic.parse().unwrap(),
            queue: QUEUE,
            attempts: *attempts,
        };
        let from = QueueOffset(from);
        let retries = targets.iter().map(retry).collect();
        Command::MoveRetries(MoveRetries { group: group(), from, retries })
    }

    #[test]
    fn golden() {
        let bytes = b"\xa1\0\x05audit\0\0\0\0\0\0\0\x02\0\x01\0\x01t\0\0\0\0\0\0\0\x03";
        assert_eq!(command(2, &[("t", 3)]).encode().concat(), bytes);
        assert_eq!(Command::decode(bytes[..].into()), Ok(command(2, &[("t", 3)])));
    }

    #[test]
    fn retries_move_once_with_their_attempts_and_never_into_a_foreign_topic() {
        let mut script = Script::with_messages(1);
        let retries = remoting::retry_topic(&group());
        script.execute(commit(0, 1));
        script.execute(put_topic(retries.as_str(), config(1, 1)));
        script.execute(put_topic("foreign", config(1, 1)));
        let messages = vec![message("x"); 3];
        script.execute(Command::Append(Append { topic: retries, queue: QUEUE, messages }));

        let name = topic();
        let all = command(0, &[(name.as_str(), 2), ("foreign", 1), (name.as_str(), 5)]);
        let next = QueueOffset(3);
        assert_eq!(script.execute(all.clone()), Outcome::Redriven { count: 3, next });
        assert_eq!(script.execute(all), Outcome::Rejected(Rejection::StaleRedrive { next }));
        assert_eq!(script.state.pending_dead_letters(&dead_letter_topic(&group())), 1);

        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        let attempts: Vec<_> =
            script.pops_range(1..3).iter().map(|delivery| delivery.attempt).collect();
        assert_eq!(attempts, [3, 6]);
    }
}
