//! Tells the queue entries that repeat a message from the original ones.

use proto::{ConsumerGroup, Queue, QueueOffset};

use crate::machine::state::State;
use crate::store;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntryKind {
    /// Below feature level 10, a copy for all consumer groups has no record and counts as one too.
    Original,
    CopyForAll,
    CopyFor(ConsumerGroup),
    /// The only consumer group that would receive it was deleted.
    CopyForNobody,
}

impl State {
    /// `None` if the queue does not hold the entry, whose records are then gone too.
    pub fn entry_kind(
        &self,
        queue: &Queue,
        offset: QueueOffset,
    ) -> Result<Option<EntryKind>, store::Error> {
        let Ok(topic) = self.catalog.check_retained(&queue.topic, queue.id, offset) else {
            return Ok(None);
        };

        if let Some(recipient) = self.dead_letters.recipient((topic, queue.id, offset)) {
            let name = self.catalog.groups.find_name(recipient).cloned();
            return Ok(Some(name.map_or(EntryKind::CopyForNobody, EntryKind::CopyFor)));
        }

        let mut kind = EntryKind::Original;
        self.dead_letters.copies.visit(topic, queue.id, &(offset..offset.next()), |_, _| {
            kind = EntryKind::CopyForAll;
        })?;
        Ok(Some(kind))
    }
}

#[cfg(test)]
mod tests {
    use proto::QueueId;

    use super::*;
    use crate::machine::apply::script::{Script, group, handle, topic};
    use crate::machine::base::level::{RaiseLevel, UNCOUNTED_COPIES};
    use crate::machine::dead_letters::ResendMessage;
    use crate::machine::{Command, DeadLetter, DeleteGroup, Expire, Redrive, dead_letter_topic};

    const QUEUE: QueueId = QueueId(0);

    fn kinds(script: &Script) -> [Option<EntryKind>; 3] {
        let queue = Queue { topic: topic(), id: QUEUE };
        [0, 1, 2].map(|offset| script.state.entry_kind(&queue, QueueOffset(offset)).unwrap())
    }

    #[test]
    fn a_copy_is_known_after_its_original_and_its_consumer_group_are_gone() {
        let mut script = Script::with_messages(1);
        script.execute(Command::RaiseLevel(RaiseLevel { level: UNCOUNTED_COPIES }));
        let first = QueueOffset(0);
        let held = script.pops_range(0..1);
        let letter = DeadLetter { group: group(), topic: topic(), handle: handle(&held[0]) };
        let letters = dead_letter_topic(&group());
        let redrive = Redrive { topic: letters, queue: QUEUE, from: first, count: 1 };
        let resend = ResendMessage { group: group(), topic: topic(), queue: QUEUE, offset: first };
        script.execute(Command::DeadLetter(letter));
        script.execute(Command::Redrive(redrive));
        script.execute(Command::ResendMessage(resend));

        let expected = [EntryKind::Original, EntryKind::CopyForAll, EntryKind::CopyFor(group())];
        assert_eq!(kinds(&script), expected.map(Some));

        let expire = Expire { topic: topic(), queue: QUEUE, to: QueueOffset(1) };
        script.execute(Command::Expire(expire));
        script.execute(Command::DeleteGroup(DeleteGroup { group: group() }));

        let expected = [None, Some(EntryKind::CopyForAll), Some(EntryKind::CopyForNobody)];
        assert_eq!(kinds(&script.restarted()), expected);
    }
}
