//! Sets and reads the attributes of topics and consumer groups.

use proto::{
    ConsumerGroup, Topic,
    lite::{GroupAttributes, TopicAttributes},
};

use crate::{
    engine::{Effect, Outcome, Rejection, State, store::ConsumerGroupId},
    lite::{commands::Attributes, keys},
};

impl State {
    pub(super) fn put_attributes(
        &mut self,
        version: u64,
        attributes: Attributes,
    ) -> Result<Outcome, Rejection> {
        let current = self.attributes_version(&attributes);
        if version < current {
            return Err(Rejection::StaleVersion { current });
        }
        let id = match &attributes {
            Attributes::Topic(topic, _) => self.topics.id(topic).ok_or(Rejection::TopicNotFound)?.0,
            Attributes::Group(name, new) => {
                let group = self.ensure_group(name)?;
                if self.bound_topic(name) != new.bind_topic.as_ref() {
                    self.lite.unsubscribe_all(&mut self.change.batch, group);
                }
                self.change.effects.push(Effect::GroupChanged { group: name.clone() });
                group.0
            }
        };
        keys::put_attributes(&mut self.change.batch, id, version, &attributes);
        self.lite.set_attributes(id, version, attributes);
        Ok(Outcome::Done)
    }

    /// For a group that is bound to no topic, and so has no lite subscriptions.
    pub(crate) fn remove_group_attributes(&mut self, id: ConsumerGroupId) {
        self.lite.remove_group(id);
        keys::delete_group_attributes(&mut self.change.batch, id);
    }

    /// The version of the attributes that `new` would replace; 0 if there are none.
    pub(crate) fn attributes_version(&self, new: &Attributes) -> u64 {
        let version = match new {
            Attributes::Topic(topic, _) => {
                self.topics.id(topic).and_then(|id| self.lite.topics.get(&id)).map(|known| known.0)
            }
            Attributes::Group(group, _) => self.lite_group(group).map(|known| known.version),
        };
        version.unwrap_or(0)
    }

    pub(crate) fn topic_attributes(&self, topic: &Topic) -> TopicAttributes {
        let known = self.topics.id(topic).and_then(|id| self.lite.topics.get(&id));
        known.map(|(_, attributes)| *attributes).unwrap_or_default()
    }

    pub(crate) fn group_attributes(&self, group: &ConsumerGroup) -> GroupAttributes {
        self.lite_group(group).map(|known| known.attributes.clone()).unwrap_or_default()
    }

    /// The parent topic whose lite topics a consumer group consumes.
    #[must_use]
    pub fn bound_topic(&self, group: &ConsumerGroup) -> Option<&Topic> {
        self.lite_group(group)?.attributes.bind_topic.as_ref()
    }

    /// All attributes that were set, with their versions.
    pub fn attributes(&self) -> impl Iterator<Item = (u64, Attributes)> {
        let topics = self.lite.topics.iter().map(|(id, (version, attributes))| {
            (*version, Attributes::Topic(self.topics.get(*id).name().clone(), *attributes))
        });
        topics.chain(self.lite.groups().map(|(id, known)| {
            let group = self.groups.name(id).clone();
            (known.version, Attributes::Group(group, known.attributes.clone()))
        }))
    }
}
