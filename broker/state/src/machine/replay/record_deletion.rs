//! `RecordDeletion`, which follows a deletion that this broker group has missed, if that deletes
//! nothing newer than the operator's request. Only release 0.1.4 proposes the command.

use proto::{QueueId, QueueOffset, Timestamp};

use crate::machine::base::{Outcome, layout};
use crate::machine::catalog::commands::deletions::MissedDeletion;
use crate::machine::catalog::{DeleteGroup, DeleteTopic, DeletionSubject};
use crate::machine::state::State;
use crate::store::{self, TopicId};

/// Records a deletion in the whole cluster, unless it is known. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordDeletion {
    pub subject: DeletionSubject,
    pub deletion: MissedDeletion,
    /// Also deletes the subject here, unless it was used, changed or restored since the deletion.
    pub catches_up: bool,
}

layout!(struct RecordDeletion { subject, deletion, catches_up as "catches up" });

impl State {
    pub(crate) fn record_deletion(&mut self, c: RecordDeletion) -> Result<Outcome, store::Error> {
        let RecordDeletion { subject, deletion, catches_up } = c;
        if !self.catalog.missed_deletions.is_new(&subject, deletion.version) {
            return Ok(Outcome::Done);
        }

        if catches_up && self.is_older_than(&subject, deletion)? {
            match subject.clone() {
                DeletionSubject::Topic(topic) => self.delete_topic(DeleteTopic { topic }),
                DeletionSubject::Group(group) => self.delete_group(DeleteGroup { group }),
            };
            self.catalog.backdate_tombstone(&mut self.core, &subject, deletion.version);
        }

        self.catalog.missed_deletions.add(&mut self.core, subject, deletion);
        Ok(Outcome::Done)
    }

    fn has_subject(&self, subject: &DeletionSubject) -> bool {
        match subject {
            DeletionSubject::Topic(topic) => self.catalog.topics.id(topic).is_some(),
            DeletionSubject::Group(group) => self.catalog.groups.id(group).is_some(),
        }
    }

    /// Whether the subject exists, and has nothing that came after the deletion.
    fn is_older_than(
        &self,
        subject: &DeletionSubject,
        deletion: MissedDeletion,
    ) -> Result<bool, store::Error> {
        // A later restore may be meant to undo the deletion.
        let history = self.queues.history();
        if history.is_some_and(|history| history.began.is_none_or(|began| began >= deletion.time)) {
            return Ok(false);
        }

        Ok(match subject {
            DeletionSubject::Topic(topic) => match self.catalog.topics.id(topic) {
                Some(id) if self.catalog.highest_topic_version(topic) < deletion.version => {
                    !self.may_have_messages_since(id, deletion.time)?
                }
                Some(_) | None => false,
            },
            DeletionSubject::Group(group) => {
                self.has_subject(subject)
                    && self.catalog.highest_group_version(group) < deletion.version
            }
        })
    }

    fn may_have_messages_since(&self, id: TopicId, time: Timestamp) -> Result<bool, store::Error> {
        let topic = self.catalog.topics.get(id);
        let mut halves = self.transactions.of_topic(id).into_iter();
        let is_later_half =
            |number| self.transactions.get(number).is_some_and(|half| half.born >= time);

        // A repeat leaves no record, but its producer relies on the first message from then on.
        if self.deduplication(id).is_some() {
            return Ok(true);
        }

        // Timers are stored by due time, so those of one topic cannot be read in a bounded time.
        if self.timers.pending(id) > 0
            || halves.any(is_later_half)
            || topic.lite().iter().any(|(_, lite)| lite.last >= time)
        {
            return Ok(true);
        }

        for queue in (0..topic.readable()).map(QueueId) {
            if self.last_entry_time(id, queue)?.is_some_and(|last| last >= time) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// `None` for an empty queue. For an offloaded entry, it is the last time of its object.
    fn last_entry_time(
        &self,
        id: TopicId,
        queue: QueueId,
    ) -> Result<Option<Timestamp>, store::Error> {
        let topic = self.catalog.topics.get(id);
        let head = topic.any_head(queue);
        if head.min >= head.max {
            return Ok(None);
        }

        let last = QueueOffset(head.max.0 - 1);
        if topic.is_offloaded(queue, last) {
            let object = self.tier.object_at((id, queue, last))?;
            return Ok(Some(Timestamp(object.map_or(u64::MAX, |object| object.record.last_time))));
        }

        Ok(Some(self.queues.entries_at(&self.catalog, id, queue, &[last])?[0].visible))
    }
}
