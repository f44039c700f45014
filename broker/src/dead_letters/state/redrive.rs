//! Applies `Redrive`: returns dead letters to their original queues.

use std::collections::BTreeSet;

use proto::{ConsumerGroup, QueueId, QueueOffset, Topic, lite::is_lite};

use crate::{
    dead_letters::{
        commands::{Redrive, RedriveToGroup},
        keys::{
            self,
            dead_letter::{EntryKey, Origin},
            exclusive::Recipient,
        },
    },
    engine::{
        ApplyContext, Outcome, Rejection, State,
        store::{self, ConsumerGroupId},
    },
    topics::{keys::consume_queue::Entry, state::topics::TopicState},
};

impl State {
    pub(crate) fn redrive(
        &mut self,
        at: ApplyContext,
        c: &Redrive,
        only: Option<ConsumerGroupId>,
    ) -> Result<Outcome, store::Error> {
        let Some((topic, dlq)) = self.topics.find(&c.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let queues = dlq.readable();
        let Some(head) = dlq.head(c.queue) else {
            return Ok(Outcome::Rejected(Rejection::QueueNotFound { queues }));
        };
        let (min, max) = (head.min, head.max);
        let next = self.redriven.get(&(topic, c.queue)).copied().unwrap_or_default();
        if c.from != next {
            return Ok(Outcome::Rejected(Rejection::StaleRedrive { next }));
        }
        let first = next.max(min);
        let end = QueueOffset(first.0.saturating_add(c.count.into()).min(max.0));
        let mut count = 0;
        for offset in (first.0..end.0).map(QueueOffset) {
            count += u32::from(self.redrive_one(at, (topic, c.queue, offset), only)?);
        }
        let end = end.max(next);
        self.forget_resent(topic, c.queue, end);
        self.redriven.insert((topic, c.queue), end);
        keys::redrive::put(&mut self.change.batch, topic, c.queue, end);
        Ok(Outcome::Redriven { count, next: end })
    }

    pub(crate) fn redrive_to_group(
        &mut self,
        at: ApplyContext,
        c: &RedriveToGroup,
    ) -> Result<Outcome, store::Error> {
        match self.groups.id(&c.group) {
            Some(group) => self.redrive(at, &c.redrive, Some(group)),
            None => Ok(Outcome::Rejected(Rejection::GroupNotFound)),
        }
    }

    /// The consumer groups that consume the topics to which `c` would return messages.
    pub(crate) fn redrive_recipients(
        &self,
        c: &Redrive,
    ) -> Result<Vec<ConsumerGroup>, store::Error> {
        let Some(letters) = self.topics.id(&c.topic) else { return Ok(Vec::new()) };
        let from =
            self.topics.get(letters).head(c.queue).map_or(c.from, |head| head.min.max(c.from));
        let mut topics = BTreeSet::new();
        for offset in (from.0..).take(c.count as usize) {
            topics.extend(
                self.origin((letters, c.queue, QueueOffset(offset)))?.map(|origin| origin.topic),
            );
        }
        let groups = topics.into_iter().flat_map(|topic| self.subscriptions.groups_of(topic));
        Ok(groups.map(|group| self.groups.name(group).clone()).collect())
    }

    /// Re-enqueues one dead letter. Returns false if it was resent, or its topic or lite topic no
    /// longer exists. If its queue no longer accepts messages, another queue gets it.
    pub(super) fn redrive_one(
        &mut self,
        at: ApplyContext,
        place: EntryKey,
        only: Option<ConsumerGroupId>,
    ) -> Result<bool, store::Error> {
        let origin = self.origin(place)?.filter(|_| !self.resent.contains(&place));
        let Some(Origin { topic, queue, .. }) = origin else {
            return Ok(false);
        };
        let target = |topic: &TopicState| match is_lite(queue) {
            true => topic.head(queue).map(|_| queue),
            false => Some(topic.target_queue(queue)),
        };
        let Some(queue) = self.topics.find_id(topic).and_then(target) else {
            return Ok(false);
        };
        let found = self.entries_at(place.0, place.1, &[place.2])?[0];
        let (position, len, tag_hash) = (found.position, found.len, found.tag_hash);
        self.retained.add(topic, position, 1, len.into());
        let offset = self.enqueue_existing(
            topic,
            queue,
            Entry { position, len, tag_hash, visible: at.stamp },
        );
        self.copy_retry(place, (topic, queue, offset))?;
        if let Some(group) = only {
            self.make_exclusive((topic, queue, offset), Recipient { group, attempts: 0 });
        }
        Ok(true)
    }

    pub(super) fn origin(&self, place: EntryKey) -> Result<Option<Origin>, store::Error> {
        match self.change.origins.get(&place) {
            Some(origin) => Ok(Some(*origin)),
            None => keys::dead_letter::get(&*self.kv, place),
        }
    }

    /// The next offset to redrive in a dead-letter queue.
    #[must_use]
    pub fn redriven_to(&self, topic: &Topic, queue: QueueId) -> QueueOffset {
        let id = self.topics.id(topic);
        id.and_then(|id| self.redriven.get(&(id, queue)).copied()).unwrap_or_default()
    }
}
