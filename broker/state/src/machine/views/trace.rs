//! Queries for message traces.

use proto::{ClientId, ConsumerGroup, Queue, QueueOffset, Topic};

use crate::machine::state::State;
use crate::machine::subscriptions::{Delivery, Handle, InFlightKey};

impl State {
    /// Whether a topic's own option is set.
    pub fn is_traced(&self, topic: &Topic) -> bool {
        self.catalog.topics.id(topic).is_some_and(|id| self.catalog.is_traced(id))
    }

    /// Like [`Self::is_traced`], but also for the retries and dead letters of a traced topic.
    pub fn may_hold_traced(&self, topic: &Topic) -> bool {
        let may_hold = |id| self.subscriptions.may_hold_traced(&self.catalog, id);
        !self.catalog.topic_options.by_id().is_empty()
            && self.catalog.topics.id(topic).is_some_and(may_hold)
    }

    /// The only consumer group that receives an entry; `None` if all do.
    pub fn recipient_of(&self, queue: &Queue, offset: QueueOffset) -> Option<ConsumerGroup> {
        let topic = self.catalog.topics.id(&queue.topic)?;
        let group = self.dead_letters.recipient((topic, queue.id, offset))?;

        self.catalog.groups.by_id().get(&group).map(|group| group.name.clone())
    }

    /// The delivery that a handle names, and its client; `None` once it has been replaced or removed.
    pub fn delivery_of(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        handle: Handle,
    ) -> Option<(ClientId, Delivery)> {
        let place = InFlightKey {
            group: self.catalog.groups.id(group)?,
            topic: self.catalog.topics.id(topic)?,
            queue: handle.queue,
            offset: handle.offset,
        };

        let record = self.subscriptions.find(&place)?;
        let client = self.subscriptions.client(record.client);
        (record.delivery.id == handle.delivery).then(|| (client.clone(), record.delivery))
    }
}
