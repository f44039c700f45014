//! Applies `ResendDeadLetters`, and tells which dead letters were resent or redriven.

use proto::{QueueId, QueueOffset, Topic};

use crate::{
    dead_letters::{
        commands::{DEAD_LETTER_QUEUE as QUEUE, ResendDeadLetters, dead_letter_topic},
        keys,
    },
    engine::{
        ApplyContext, Outcome, Rejection, State,
        store::{self, TopicId},
    },
};

impl State {
    pub(crate) fn resend_dead_letters(
        &mut self,
        at: ApplyContext,
        c: &ResendDeadLetters,
    ) -> Result<Outcome, store::Error> {
        let name = dead_letter_topic(&c.group);
        let Some(group) = self.groups.id(&c.group) else {
            return Ok(Outcome::Rejected(Rejection::GroupNotFound));
        };
        let Some((topic, letters)) = self.topics.find(&name) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let (held, next) =
            (letters.offsets(QUEUE).unwrap_or_default(), self.redriven_to(&name, QUEUE));
        let mut count = 0;
        for offset in c.offsets.iter().filter(|it| held.contains(it) && **it >= next) {
            let letter = (topic, QUEUE, *offset);
            if self.redrive_one(at, letter, Some(group))? {
                self.resent.insert(letter);
                keys::resent::put(&mut self.change.batch, letter);
                count += 1;
            }
        }
        Ok(Outcome::Redriven { count, next })
    }

    /// Deletes the records of the dead letters below `to`, which were redriven or have expired.
    pub(crate) fn forget_resent(&mut self, topic: TopicId, queue: QueueId, to: QueueOffset) {
        let below = (topic, queue, QueueOffset(0))..(topic, queue, to);
        for letter in self.resent.extract_if(below, |_| true) {
            keys::resent::delete(&mut self.change.batch, letter);
        }
    }

    /// The number of individually resent dead letters from an offset on.
    pub(crate) fn resent_from(&self, topic: TopicId, queue: QueueId, from: QueueOffset) -> u64 {
        self.resent.range((topic, queue, from)..=(topic, queue, QueueOffset(u64::MAX))).count()
            as u64
    }

    /// The number of retained dead letters that were neither resent nor redriven.
    pub(crate) fn pending_dead_letters(&self, name: &Topic) -> u64 {
        let Some((topic, letters)) = self.topics.find(name) else { return 0 };
        let held = letters.offsets(QUEUE).unwrap_or_default();
        let first = held.start.max(self.redriven_to(name, QUEUE));
        held.end.0.saturating_sub(first.0 + self.resent_from(topic, QUEUE, first))
    }

    /// The attempts of a dead letter, and whether it was resent or redriven.
    pub(crate) fn dead_letter_status(
        &self,
        name: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Option<(u32, bool)>, store::Error> {
        let Some(topic) = self.topics.id(name) else { return Ok(None) };
        let letter = (topic, queue, offset);
        let resent = offset < self.redriven_to(name, queue) || self.resent.contains(&letter);
        Ok(self.origin(letter)?.map(|origin| (origin.attempts, resent)))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{
        dead_letters::commands::{DeadLetter, Redrive},
        engine::{
            Added, Command,
            state::script::{Script, group, handle, topic},
        },
        retention::commands::Expire,
    };

    fn resend(offsets: &[u64]) -> Added {
        let offsets = offsets.iter().copied().map(QueueOffset).collect();
        Added::ResendDeadLetters(ResendDeadLetters { group: group(), offsets })
    }

    #[test]
    fn golden() {
        let bytes = b"\x91\0\x05audit\0\x01\0\0\0\0\0\0\x01\x02";
        assert_eq!(resend(&[258]).encode().concat(), bytes);
        assert_eq!(Added::decode(Bytes::from_static(bytes)), Ok(resend(&[258])));
    }

    #[test]
    fn a_dead_letter_returns_once_across_resends_a_restart_and_a_redrive() {
        let (mut script, letters) = (Script::with_messages(5), dead_letter_topic(&group()));
        for held in script.pops_range(0..5) {
            let letter = DeadLetter { group: group(), topic: topic(), handle: handle(&held) };
            script.execute(Command::DeadLetter(letter));
        }
        let redriven = |count, next| Outcome::Redriven { count, next: QueueOffset(next) };
        assert_eq!(script.execute_added(&resend(&[0, 3, 3, 99])), redriven(2, 0));
        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        assert_eq!(script.execute_added(&resend(&[3])), redriven(0, 0));
        assert_eq!(script.state.pending_dead_letters(&letters), 3);
        assert!(!script.state.is_for(&"other".parse().unwrap(), &topic(), QUEUE, QueueOffset(5)));

        let expire = Expire { topic: letters.clone(), queue: QUEUE, to: QueueOffset(2) };
        script.execute(Command::Expire(expire));
        assert_eq!(script.execute_added(&resend(&[0, 1])), redriven(0, 0));
        assert_eq!(
            (script.state.pending_dead_letters(&letters), script.state.resent.len()),
            (2, 1)
        );

        let all = Redrive { topic: letters.clone(), queue: QUEUE, from: QueueOffset(0), count: 9 };
        assert_eq!(script.execute(Command::Redrive(all)), redriven(2, 5));
        assert_eq!(script.execute_added(&resend(&[2, 3, 4])), redriven(0, 5));
        assert_eq!(script.state.pending_dead_letters(&letters), 0);
        assert!(script.restarted().state.resent.is_empty());
    }
}
