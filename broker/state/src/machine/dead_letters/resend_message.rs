//! `ResendMessage`: delivers a stored message again, to one consumer group.

use proto::{ConsumerGroup, QueueId, QueueOffset, Topic, lite::is_lite};

use super::{DeadLetterApplier, keys::exclusive::Recipient};
use crate::machine::base::{ApplyContext, Outcome, Rejection, layout};
use crate::store;

/// Appends an entry for a message to its queue, which only `group` receives. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResendMessage {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub queue: QueueId,
    pub offset: QueueOffset,
}

layout!(struct ResendMessage { group, topic, queue, offset });

impl DeadLetterApplier<'_> {
    pub(crate) fn resend_message(
        &mut self,
        at: ApplyContext,
        c: &ResendMessage,
    ) -> Result<Outcome, store::Error> {
        let topic = match self.catalog.check_retained(&c.topic, c.queue, c.offset) {
            Ok(topic) => topic,
            Err(rejection) => return Ok(Outcome::Rejected(rejection)),
        };
        let Some(group) = self.catalog.groups.id(&c.group) else {
            return Ok(Outcome::Rejected(Rejection::GroupNotFound));
        };
        let source = (topic, c.queue, c.offset);
        if self.needs_message(source) {
            return Ok(Outcome::Rejected(Rejection::NeedsMessage));
        }
        let queue = if is_lite(c.queue) {
            c.queue
        } else {
            self.catalog.topics.get(topic).target_queue(c.queue)
        };
        let group = self.catalog.recipient(group, topic);
        let message = self.message_in_log(source)?;
        let place = (topic, queue, self.enqueue_existing(at.stamp, topic, queue, message));
        self.dead_letters.make_exclusive(self.core, place, Recipient { group, attempts: 0 });
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, group, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::level::{RaiseLevel, UNCOUNTED_COPIES};

    fn resend(offset: u64) -> Command {
        let offset = QueueOffset(offset);
        let resend = ResendMessage { group: group(), topic: topic(), queue: QueueId(0), offset };
        Command::ResendMessage(resend)
    }

    #[test]
    fn the_new_entry_points_to_the_same_message_and_has_one_recipient() {
        let mut script = Script::with_messages(2);
        assert_eq!(script.execute(resend(0)), Outcome::Rejected(Rejection::GroupNotFound));
        script.pops_range(0..2);
        assert!(matches!(script.execute(resend(2)), Outcome::Rejected(_)));
        assert_eq!(script.execute(resend(1)), Outcome::Done);

        let state = script.restarted().state;
        let entries = state.scan(&topic(), QueueId(0), QueueOffset(1), 9).unwrap();
        assert_eq!(entries.len(), 2);
        assert_eq!(entries[0].position, entries[1].position);
        let place = (state.catalog.topics.id(&topic()).unwrap(), QueueId(0), QueueOffset(2));
        assert_eq!(state.dead_letters.recipient(place), state.catalog.groups.id(&group()));
    }

    #[test]
    fn copies_do_not_keep_a_segment_from_relocation() {
        let mut script = Script::with_messages(1);
        script.execute(Command::RaiseLevel(RaiseLevel { level: UNCOUNTED_COPIES }));
        script.pops_range(0..1);
        script.execute_all(vec![resend(0); 9]);

        assert_eq!(script.state.relocation_candidate(100, false), None);
        assert!(script.state.candidate_without_repeats(100, false).is_some());
    }

    #[test]
    fn golden() {
        let bytes = resend(3).encode().concat();
        let expected = "b9 0005 6175646974 0006 6f7264657273 00000000 0000000000000003";
        assert_eq!(hex::encode(&bytes), expected.replace(' ', ""));
        assert_eq!(Command::decode(bytes.into()), Ok(resend(3)));
    }
}
