//! Creates lite topics on their first send, and deletes idle ones.

use proto::{QueueId, QueueOffset, Timestamp, Topic, lite::LiteTopic, v2::MessageType};

use crate::{
    engine::{
        ApplyContext, Outcome, Rejection, State,
        store::{self, ConsumerGroupId, TopicId},
    },
    lite::{commands::LiteRejection, keys},
    send::commands::Append,
    topics,
};

impl State {
    pub(super) fn append_lite(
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
        let head = self.topics.get(topic).head(queue).expect("it exists").max;
        self.append_to(at, (topic, head), &append)
    }

    /// Finds or creates the queue of a lite topic that may be sent to.
    fn writable_lite(
        &mut self,
        parent: &Topic,
        name: LiteTopic,
        now: Timestamp,
    ) -> Result<(TopicId, QueueId), Rejection> {
        // A parent that is closed in this broker group takes no lite messages either.
        let (topic, _) = self.writable(parent, QueueId(0))?;
        let parent = self.topics.get(topic);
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
        let parent = self.topics.get(topic);
        let max = self.topic_attributes(parent.name()).quota;
        if parent.lite().len() >= max as usize {
            return Err(LiteRejection::TopicQuota { max });
        }
        if self.topics.lite_topics() >= self.limits.lite_topics {
            return Err(LiteRejection::TooManyTopics { max: self.limits.lite_topics });
        }
        let queue = self.topics.add_lite(topic, name, now);
        keys::put_next_queue(&mut self.change.batch, topic, self.topics.get(topic).lite().next());
        self.put_head(topic, queue);
        Ok(queue)
    }

    pub(super) fn expire_lite(
        &mut self,
        topic: &Topic,
        queues: &[QueueId],
        idle_before: Timestamp,
    ) -> Result<Outcome, store::Error> {
        let Some(topic) = self.topics.id(topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let groups = self.subscriptions.groups_of(topic);
        for queue in queues {
            let lite = self.topics.get(topic).lite().get(*queue);
            if lite.is_some_and(|lite| lite.last < idle_before || lite.messages() == 0) {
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
        let head = *self.topics.get(topic).head(queue).expect("it exists");
        self.release_entries(topic, queue, head.min, head.max)?;
        for group in groups {
            let place = (*group, topic, queue);
            self.end_deliveries(place, QueueOffset(u64::MAX));
            self.subscriptions.remove_lite_progress(&mut self.change.batch, place);
        }
        self.expire_exclusive(topic, queue, head.max);
        self.change.grown.remove(&(topic, queue));
        self.change.moved.retain(|(of, at, _), _| (*of, *at) != (topic, queue));
        topics::keys::consume_queue::delete_all(&*self.kv, &mut self.change.batch, topic, queue)?;
        self.read_ahead.clear();
        keys::delete_queue(&mut self.change.batch, topic, queue);
        self.topics.remove_lite(topic, queue);
        Ok(())
    }
}
