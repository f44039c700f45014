//! Sets and reads options.

use proto::admin::{GroupOptions, TopicOptions};
use proto::v2::MessageType;
use proto::{ConsumerGroup, Topic};

use super::{Catalog, commands::options::PutTopicOptions};
use crate::machine::base::{Core, Effect, Outcome, Rejection, level};
use crate::store::{ConsumerGroupId, TopicId};

impl Catalog {
    pub(crate) fn put_topic_options(
        &mut self,
        core: &mut Core,
        c: PutTopicOptions,
    ) -> Result<Outcome, Rejection> {
        let topic = c.queues.topic.clone();
        let outcome = self.put_queues(core, c.queues)?;
        let id = self.topics.id(&topic).ok_or(Rejection::TopicNotFound)?;
        self.store_topic_options(core, id, &c.options);
        Ok(outcome)
    }

    pub(super) fn store_topic_options(&mut self, core: &mut Core, id: TopicId, options: &[u8]) {
        let was_traced = self.is_traced(id);
        self.topic_options.put(&mut core.batch, id.0, options);

        if was_traced && !self.is_traced(id) {
            let topic = self.topics.get(id).name().clone();
            core.effects.push(Effect::TracingEnded { topic, at: core.stamp });
        }
    }

    /// Lists a group again that was deleted without its offsets. A lane does not return by its use.
    pub(super) fn undelete_group(&mut self, core: &mut Core, id: ConsumerGroupId) {
        let options = self.group_options.get(id.0);
        if options.is_some_and(|options| options.deleted && options.lane.is_none()) {
            self.group_options.remove(&mut core.batch, id.0);
        }
    }

    /// Whether only the offsets of a consumer group are left.
    pub fn is_deleted_group(&self, group: &ConsumerGroup) -> bool {
        self.options_of_group(group).is_some_and(|options| options.deleted)
    }

    /// Whether the consumer group, which need not exist yet, pops the topic in order.
    pub(crate) fn receives_in_order(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        feature_level: u32,
    ) -> bool {
        if self.groups.id(group).is_some_and(|id| self.groups.config(id).fifo) {
            return true;
        }

        feature_level >= level::ORDERED_TOPICS
            && self.topic(topic).is_some_and(|known| known.config().accepts == [MessageType::Fifo])
            && !self.options_of_group(group).is_some_and(|options| options.ignore_order)
    }

    pub fn options_of_topic(&self, topic: &Topic) -> Option<&TopicOptions> {
        self.topic_options.get(self.topics.id(topic)?.0)
    }

    pub fn options_of_group(&self, group: &ConsumerGroup) -> Option<&GroupOptions> {
        self.group_options.get(self.groups.id(group)?.0)
    }
}
