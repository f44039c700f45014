//! Returns a dead letter to its queue, and applies the `Redrive` of logs below feature level 12.

use proto::{QueueOffset, lite::is_lite};

use super::commands::{Redrive, RedriveToGroup};
use super::keys::dead_letter::Origin;
use super::keys::exclusive::Recipient;
use super::{DeadLetterApplier, keys};
use crate::machine::base::{ApplyContext, Outcome, Rejection};
use crate::machine::catalog::TopicState;
use crate::machine::queues::EntryKey;
use crate::store::{self, ConsumerGroupId, TopicId};

impl DeadLetterApplier<'_> {
    pub(crate) fn redrive(
        &mut self,
        at: ApplyContext,
        c: &Redrive,
        only: Option<ConsumerGroupId>,
    ) -> Result<Outcome, store::Error> {
        let Some((topic, dlq)) = self.catalog.topics.find(&c.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let queues = dlq.readable();
        let Some(head) = dlq.head(c.queue) else {
            return Ok(Outcome::Rejected(Rejection::QueueNotFound { queues }));
        };
        let min = head.min;
        let max = head.max;
        let next = self.dead_letters.redriven.get(&(topic, c.queue)).copied().unwrap_or_default();
        if c.from != next {
            return Ok(Outcome::Rejected(Rejection::StaleRedrive { next }));
        }
        let first = next.max(min);
        let end = QueueOffset(first.0.saturating_add(c.count.into()).min(max.0));
        let mut count = 0;
        for offset in (first.0..end.0).map(QueueOffset) {
            count += u32::from(self.redrive_one(at, (topic, c.queue, offset), only, None)?);
        }
        let end = end.max(next);
        self.dead_letters.forget_resent(self.core, topic, c.queue, end);
        self.dead_letters.redriven.insert((topic, c.queue), end);
        keys::redrive::put(&mut self.core.batch, topic, c.queue, end);
        Ok(Outcome::Redriven { count, next: end })
    }

    pub(crate) fn redrive_to_group(
        &mut self,
        at: ApplyContext,
        c: &RedriveToGroup,
    ) -> Result<Outcome, store::Error> {
        match self.catalog.groups.id(&c.group) {
            Some(group) => self.redrive(at, &c.redrive, Some(group)),
            None => Ok(Outcome::Rejected(Rejection::GroupNotFound)),
        }
    }

    /// Re-enqueues one dead letter. Returns false if it was resent, or its topic or lite topic no
    /// longer exists and it has no `successor`. If its queue no longer accepts messages, another
    /// queue gets it.
    pub(super) fn redrive_one(
        &mut self,
        at: ApplyContext,
        place: EntryKey,
        only: Option<ConsumerGroupId>,
        successor: Option<TopicId>,
    ) -> Result<bool, store::Error> {
        let origin =
            self.dead_letters.origin(place)?.filter(|_| !self.dead_letters.resent.contains(&place));
        let Some(Origin { topic, queue, .. }) = origin else {
            return Ok(false);
        };
        let is_deleted = self.catalog.topics.find_id(topic).is_none();
        let topic = successor.filter(|_| is_deleted && !is_lite(queue)).unwrap_or(topic);

        let target = |topic: &TopicState| {
            if is_lite(queue) {
                topic.head(queue).map(|_| queue)
            } else {
                Some(topic.target_queue(queue))
            }
        };
        let Some(queue) = self.catalog.topics.find_id(topic).and_then(target) else {
            return Ok(false);
        };
        let message = self.message_in_log(place)?;
        let offset = self.enqueue_existing(at.stamp, topic, queue, message);
        self.queues.copy_retry(self.core, self.catalog, place, (topic, queue, offset))?;
        if let Some(group) = only.map(|group| self.catalog.recipient(group, topic)) {
            self.dead_letters.make_exclusive(
                self.core,
                (topic, queue, offset),
                Recipient { group, attempts: 0 },
            );
        }
        Ok(true)
    }
}
