//! Applies the `ResendDeadLetters` of logs below feature level 12.

use super::commands::{DEAD_LETTER_QUEUE as QUEUE, ResendDeadLetters, dead_letter_topic};
use super::{DeadLetterApplier, keys};
use crate::machine::base::{ApplyContext, Outcome, Rejection};
use crate::store;

impl DeadLetterApplier<'_> {
    pub(crate) fn resend_dead_letters(
        &mut self,
        at: ApplyContext,
        c: &ResendDeadLetters,
    ) -> Result<Outcome, store::Error> {
        let name = dead_letter_topic(&c.group);
        let Some(group) = self.catalog.groups.id(&c.group) else {
            return Ok(Outcome::Rejected(Rejection::GroupNotFound));
        };
        let Some((topic, letters)) = self.catalog.topics.find(&name) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let held = letters.offsets(QUEUE).unwrap_or_default();
        let next = self.dead_letters.redriven_to(self.catalog, &name, QUEUE);
        let mut count = 0;
        for offset in c.offsets.iter().filter(|offset| held.contains(offset) && **offset >= next) {
            let letter = (topic, QUEUE, *offset);
            if self.redrive_one(at, letter, Some(group), None)? {
                self.dead_letters.resent.insert(letter);
                keys::resent::put(&mut self.core.batch, letter);
                count += 1;
            }
        }
        Ok(Outcome::Redriven { count, next })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proto::QueueOffset;

    use super::*;
    use crate::machine::apply::script::{Script, group, handle, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::dead_letters::commands::{DeadLetter, Redrive};
    use crate::machine::retention::Expire;

    fn resend(offsets: &[u64]) -> Command {
        let offsets = offsets.iter().copied().map(QueueOffset).collect();
        Command::ResendDeadLetters(ResendDeadLetters { group: group(), offsets })
    }

    #[test]
    fn golden() {
        let bytes = b"\x91\0\x05audit\0\x01\0\0\0\0\0\0\x01\x02";
        assert_eq!(resend(&[258]).encode().concat(), bytes);
        assert_eq!(Command::decode(Bytes::from_static(bytes)), Ok(resend(&[258])));
    }

    #[test]
    fn a_dead_letter_returns_once_across_resends_a_restart_and_a_redrive() {
        let mut script = Script::with_messages(5);
        let letters = dead_letter_topic(&group());
        for held in script.pops_range(0..5) {
            let letter = DeadLetter { group: group(), topic: topic(), handle: handle(&held) };
            script.execute(Command::DeadLetter(letter));
        }
        let redriven = |count, next| Outcome::Redriven { count, next: QueueOffset(next) };
        assert_eq!(script.execute(resend(&[0, 3, 3, 99])), redriven(2, 0));
        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        assert_eq!(script.execute(resend(&[3])), redriven(0, 0));
        assert_eq!(script.state.pending_dead_letters(&letters), 3);
        assert!(!script.state.is_for(&"other".parse().unwrap(), &topic(), QUEUE, QueueOffset(5)));

        let expire = Expire { topic: letters.clone(), queue: QUEUE, to: QueueOffset(2) };
        script.execute(Command::Expire(expire));
        assert_eq!(script.execute(resend(&[0, 1])), redriven(0, 0));
        assert_eq!(
            (script.state.pending_dead_letters(&letters), script.state.dead_letters.resent.len()),
            (2, 1)
        );

        let all = Redrive { topic: letters.clone(), queue: QUEUE, from: QueueOffset(0), count: 9 };
        assert_eq!(script.execute(Command::Redrive(all)), redriven(2, 5));
        assert_eq!(script.execute(resend(&[2, 3, 4])), redriven(0, 5));
        assert_eq!(script.state.pending_dead_letters(&letters), 0);
        assert!(script.restarted().state.dead_letters.resent.is_empty());
    }
}
