//! `ReturnDeadLetters`: returns dead letters to their queues, and leaves those that have none.

use proto::{ConsumerGroup, QueueOffset, Topic};

use super::commands::{DEAD_LETTER_QUEUE as QUEUE, dead_letter_topic};
use super::{DeadLetterApplier, keys};
use crate::machine::base::{ApplyContext, Outcome, Rejection, layout};
use crate::store::{self, TopicId};

/// Returns dead letters of `group` to their queues, in this order and each once. One whose queue is
/// gone stays pending. Returns `Outcome::Redriven`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReturnDeadLetters {
    pub group: ConsumerGroup,
    /// Every consumer group of their topics receives them, not only `group`.
    pub to_all: bool,
    pub letters: Vec<ReturnedLetter>,
}

layout!(struct ReturnDeadLetters { group, to_all, letters });

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReturnedLetter {
    pub offset: QueueOffset,
    /// The topic that takes it if its own was deleted. The state has lost that one's name.
    pub successor: Option<Topic>,
}

layout!(struct ReturnedLetter { offset, successor });

impl DeadLetterApplier<'_> {
    pub(crate) fn return_dead_letters(
        &mut self,
        at: ApplyContext,
        c: &ReturnDeadLetters,
    ) -> Result<Outcome, store::Error> {
        let only = self.catalog.groups.id(&c.group).filter(|_| !c.to_all);
        if only.is_none() && !c.to_all {
            return Ok(Outcome::Rejected(Rejection::GroupNotFound));
        }
        let name = dead_letter_topic(&c.group);
        let Some((topic, letters)) = self.catalog.topics.find(&name) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let held = letters.offsets(QUEUE).unwrap_or_default();
        let first = held.start.max(self.dead_letters.redriven_to(self.catalog, &name, QUEUE));

        let mut count = 0;
        for letter in c.letters.iter().filter(|letter| (first..held.end).contains(&letter.offset)) {
            let place = (topic, QUEUE, letter.offset);
            let successor = letter.successor.as_ref().and_then(|name| self.catalog.topics.id(name));
            if self.redrive_one(at, place, only, successor)? {
                self.dead_letters.resent.insert(place);
                keys::resent::put(&mut self.core.batch, place);
                count += 1;
            }
        }

        Ok(Outcome::Redriven { count, next: self.pass_resent(topic, first) })
    }

    /// Replaces the records of the resent dead letters from `first` on with one offset, up to the
    /// first pending one, which it returns.
    fn pass_resent(&mut self, topic: TopicId, first: QueueOffset) -> QueueOffset {
        let mut next = first;
        while self.dead_letters.resent.contains(&(topic, QUEUE, next)) {
            next = next.next();
        }

        if next > first {
            self.dead_letters.forget_resent(self.core, topic, QUEUE, next);
            self.dead_letters.redriven.insert((topic, QUEUE), next);
            keys::redrive::put(&mut self.core.batch, topic, QUEUE, next);
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::DeleteTopic;
    use crate::machine::apply::script::{Script, group, handle, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::dead_letters::commands::DeadLetter;

    fn returning(offsets: &[u64], successor: Option<&Topic>) -> Command {
        let letter = |offset: &u64| ReturnedLetter {
            offset: QueueOffset(*offset),
            successor: successor.cloned(),
        };
        let letters = offsets.iter().map(letter).collect();
        Command::ReturnDeadLetters(ReturnDeadLetters { group: group(), to_all: false, letters })
    }

    fn with_dead_letters() -> Script {
        let mut script = Script::with_messages(3);
        for held in script.pops_range(0..3) {
            let letter = DeadLetter { group: group(), topic: topic(), handle: handle(&held) };
            script.execute(Command::DeadLetter(letter));
        }
        script
    }

    fn returned(count: u32, next: u64) -> Outcome {
        Outcome::Redriven { count, next: QueueOffset(next) }
    }

    #[test]
    fn golden() {
        let command = returning(&[258], Some(&topic()));
        let bytes = command.encode().concat();

        let expected = "e5 0005 6175646974 00 0001 0000000000000102 01 0006 6f7264657273";
        assert_eq!(hex::encode(&bytes), expected.replace(' ', ""));
        assert_eq!(Command::decode(bytes.into()), Ok(command));
    }

    #[test]
    fn each_returns_once_and_leaves_no_record_behind_the_first_pending_one() {
        let mut script = with_dead_letters();
        assert_eq!(script.execute(returning(&[1, 1, 9], None)), returned(1, 0));
        assert_eq!(script.state.dead_letters.resent.len(), 1);

        let mut script = script.restarted();
        assert_eq!(script.execute(returning(&[0, 1], None)), returned(1, 2));
        assert!(script.state.dead_letters.resent.is_empty());
        assert_eq!(script.restarted().state.pending_dead_letters(&dead_letter_topic(&group())), 1);
    }

    #[test]
    fn a_copy_is_not_in_the_lag_of_another_consumer_group() {
        let mut script = with_dead_letters();
        let other = "other".parse().unwrap();
        script.execute(returning(&[0, 2], None));

        assert_eq!(script.state.lag_in(&group(), &topic(), 0..1), 2);
        assert_eq!(script.state.lag_in(&other, &topic(), 0..1), 3);
    }

    #[test]
    fn those_of_a_deleted_topic_stay_pending() {
        let mut script = with_dead_letters();
        script.execute(Command::DeleteTopic(DeleteTopic { topic: topic() }));

        assert_eq!(script.execute(returning(&[0, 1, 2], Some(&topic()))), returned(0, 0));
        assert_eq!(script.state.pending_dead_letters(&dead_letter_topic(&group())), 3);
    }
}
