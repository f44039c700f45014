//! Sets and reads the attributes of topics and consumer groups.

use proto::lite::{GroupAttributes, TopicAttributes};
use proto::{ClientId, ConsumerGroup, QueueId, Topic};

use super::commands::attributes::{AttributeRecord, Attributes};
use super::{Catalog, keys, lite_registry::Group};
use crate::machine::base::{Core, Effect, Outcome, Rejection};
use crate::store::ConsumerGroupId;

impl Catalog {
    pub(crate) fn put_attributes(
        &mut self,
        core: &mut Core,
        version: u64,
        attributes: Attributes,
    ) -> Result<Outcome, Rejection> {
        self.put_attribute_record(core, AttributeRecord { version, attributes, wildcard: None })
    }

    pub(super) fn put_attribute_record(
        &mut self,
        core: &mut Core,
        record: AttributeRecord,
    ) -> Result<Outcome, Rejection> {
        let current = self.attributes_version(&record.attributes);
        if record.version < current {
            return Err(Rejection::StaleVersion { current });
        }
        let id = match &record.attributes {
            Attributes::Topic(topic, _) => self.topics.id(topic).ok_or(Rejection::TopicNotFound)?.0,
            Attributes::Group(name, new) => {
                let group = self.ensure_group(core, name)?;
                let becomes_wildcard = record.wildcard.is_some() && !self.is_wildcard(name);
                if becomes_wildcard || self.bound_topic(name) != new.bind_topic.as_ref() {
                    self.lite.unsubscribe_all(&mut core.batch, group);
                }
                core.effects.push(Effect::GroupChanged { group: name.clone() });
                group.0
            }
        };
        keys::lite::put_attributes(&mut core.batch, id, &record);
        self.lite.set_attributes(id, record);
        Ok(Outcome::Done)
    }

    /// For a group that is bound to no topic, and so has no lite subscriptions.
    pub(crate) fn remove_group_attributes(&mut self, core: &mut Core, id: ConsumerGroupId) {
        self.lite.remove_group(id);
        keys::lite::delete_group_attributes(&mut core.batch, id);
    }

    /// The version of the attributes that `new` would replace; 0 if there are none.
    pub fn attributes_version(&self, new: &Attributes) -> u64 {
        let version = match new {
            Attributes::Topic(topic, _) => {
                self.topics.id(topic).and_then(|id| self.lite.topics.get(&id)).map(|known| known.0)
            }
            Attributes::Group(group, _) => self.lite_group(group).map(|known| known.version),
        };
        version.unwrap_or(0)
    }

    pub fn topic_attributes(&self, topic: &Topic) -> TopicAttributes {
        let known = self.topics.id(topic).and_then(|id| self.lite.topics.get(&id));
        known.map(|(_, attributes)| *attributes).unwrap_or_default()
    }

    pub fn group_attributes(&self, group: &ConsumerGroup) -> GroupAttributes {
        self.lite_group(group).map(|known| known.attributes.clone()).unwrap_or_default()
    }

    /// The parent topic whose lite topics a consumer group consumes.
    #[must_use]
    pub(crate) fn bound_topic(&self, group: &ConsumerGroup) -> Option<&Topic> {
        self.lite_group(group)?.attributes.bind_topic.as_ref()
    }

    /// Whether a consumer group reads every lite topic of its parent.
    pub fn is_wildcard(&self, group: &ConsumerGroup) -> bool {
        self.lite_group(group).is_some_and(|known| known.wildcard.is_some())
    }

    pub fn lite_group(&self, group: &ConsumerGroup) -> Option<&Group> {
        self.lite.group(self.groups.id(group)?)
    }

    pub(crate) fn is_subscribed(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        client: &ClientId,
        queue: QueueId,
    ) -> bool {
        let lite = self.topic(topic).and_then(|parent| parent.lite().get(queue));
        let group = self
            .lite_group(group)
            .filter(|group| group.attributes.bind_topic.as_ref() == Some(topic));
        lite.zip(group).is_some_and(|(lite, group)| group.has(client, &lite.name))
    }
}
