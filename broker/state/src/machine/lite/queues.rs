//! Creates lite topics on their first send, and deletes idle ones.

use proto::{QueueId, QueueOffset, Timestamp, Topic, lite::LiteTopic, v2::MessageType};

use super::LiteApplier;
use crate::machine::base::{ApplyContext, LiteRejection, Outcome, Rejection};
use crate::machine::catalog;
use crate::machine::queues::Append;
use crate::machine::queues::keys::consume_queue;
use crate::store::{self, ConsumerGroupId, TopicId};

impl LiteApplier<'_> {
    pub(crate) fn append_lite(
        &mut self,
        at: ApplyContext,
        name: LiteTopic,
        mut append: Append,
    ) -> Result<Outcome, store::Error> {
        let (topic, queue) = match self.writable_lite(&append.topic, name, at.stamp) {
            Ok(found) => found,
            Err(rejection) => return Ok(Outcome::Rejected(rejection)),
        };
        append.queue = queue;
        let head = self.catalog.topics.get(topic).head(queue).expect("it exists").max;
        self.queues.append_to(self.core, self.catalog, at, topic, head, &append)
    }

    /// Finds or creates the queue of a lite topic that may be sent to.
    fn writable_lite(
        &mut self,
        parent: &Topic,
        name: LiteTopic,
        now: Timestamp,
    ) -> Result<(TopicId, QueueId), Rejection> {
        // A parent that is closed in this broker group takes no lite messages either.
        let (topic, _) = self.catalog.writable(self.core, parent, QueueId(0))?;
        let parent = self.catalog.topics.get(topic);
        if !parent.config().accepts.contains(&MessageType::Lite) {
            return Err(LiteRejection::NotLite.into());
        }
        let queue = match parent.lite().id(&name) {
            Some(queue) => queue,
            None => self.create_lite(topic, name, now)?,
        };
        Ok((topic, queue))
    }

    fn create_lite(
        &mut self,
        topic: TopicId,
        name: LiteTopic,
        now: Timestamp,
    ) -> Result<QueueId, LiteRejection> {
        let parent = self.catalog.topics.get(topic);
        let max = self.catalog.topic_attributes(parent.name()).quota;
        if parent.lite().len() >= max as usize {
            return Err(LiteRejection::TopicQuota { max });
        }
        if self.catalog.topics.lite_topics() >= self.core.limits.lite_topics {
            return Err(LiteRejection::TooManyTopics { max: self.core.limits.lite_topics });
        }
        let queue = self.catalog.topics.add_lite(topic, name, now);
        catalog::keys::lite::put_next_queue(
            &mut self.core.batch,
            topic,
            self.catalog.topics.get(topic).lite().next(),
        );
        self.catalog.put_head(self.core, topic, queue);
        Ok(queue)
    }

    /// Deletes those of the lite topics that are idle or empty. The leader chose them from an
    /// earlier state, so each is checked again: a send may have come in between.
    pub(crate) fn expire_lite(
        &mut self,
        topic: &Topic,
        queues: &[QueueId],
        idle_before: Timestamp,
    ) -> Result<Outcome, store::Error> {
        let Some(topic) = self.catalog.topics.id(topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };

        let groups = self.subscriptions.groups_of(topic);
        for queue in queues {
            let Some(lite) = self.catalog.topics.get(topic).lite().get(*queue) else { continue };
            let is_idle = lite.last < idle_before;
            if is_idle || lite.messages() == 0 {
                self.delete_lite(topic, *queue, &groups)?;
            }
        }

        Ok(Outcome::Done)
    }

    /// Deletes key by key: a range tombstone for each of a million lite topics would slow every
    /// read of the store. Subscriptions are by name, and stay.
    fn delete_lite(
        &mut self,
        topic: TopicId,
        queue: QueueId,
        groups: &[ConsumerGroupId],
    ) -> Result<(), store::Error> {
        // 1. Release the log references, while the entries can still be read.
        let head = *self.catalog.topics.get(topic).head(queue).expect("it exists");
        self.queues.release_entries(self.catalog, topic, queue, head.min, head.max)?;

        // 2. Delete the records about its messages: deliveries, offsets and copies.
        for group in groups {
            let place = (*group, topic, queue);
            self.subscriptions.end_deliveries(self.core, place, QueueOffset(u64::MAX));
            self.subscriptions.remove_lite_progress(&mut self.core.batch, place);
        }
        let offsets = head.min..head.max;
        self.dead_letters.copies.expire(&mut self.core.batch, topic, queue, &offsets)?;
        self.dead_letters.expire_exclusive(self.core, topic, queue, head.max);

        // 3. Delete the entries, and the pending writes that would bring them back.
        self.queues.grown.remove(&(topic, queue));
        self.queues.moved.retain(|(moved_topic, moved_queue, _), _| {
            (*moved_topic, *moved_queue) != (topic, queue)
        });
        consume_queue::delete_all(&*self.core.kv, &mut self.core.batch, topic, queue)?;
        self.queues.read_ahead.clear();

        // 4. Delete the lite topic itself.
        catalog::keys::lite::delete_queue(&mut self.core.batch, topic, queue);
        self.catalog.topics.remove_lite(topic, queue);
        Ok(())
    }
}

/// The block of every message of a lite topic.
pub const BLOCK: u64 = 0;
