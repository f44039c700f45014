//! Sets and reads options.

use prost::Message as _;
use proto::{
    ConsumerGroup, Topic,
    admin::{GroupOptions, TopicOptions},
};

use crate::{
    engine::{Outcome, Rejection, State, store::ConsumerGroupId},
    groups::commands::{DeleteGroup, GroupConfig, PutGroup, SwitchGroup},
    options::commands::{PutGroupOptions, PutTopicOptions},
    settings::commands::SettingKind,
};

impl State {
    pub(crate) fn put_topic_options(&mut self, c: PutTopicOptions) -> Result<Outcome, Rejection> {
        let topic = c.queues.topic.clone();
        let outcome = self.put_queues(c.queues)?;
        let id = self.topics.id(&topic).ok_or(Rejection::TopicNotFound)?;
        self.topic_options.put(&mut self.change.batch, id.0, &c.options);
        Ok(outcome)
    }

    pub(crate) fn put_group_options(&mut self, c: PutGroupOptions) -> Result<Outcome, Rejection> {
        let PutGroupOptions { group, options: bytes } = c;
        let options = GroupOptions::decode(&bytes[..]).unwrap_or_default();
        let current = self.options_of_group(&group).map_or(0, |known| known.version);
        if options.version < current {
            return Err(Rejection::StaleVersion { current });
        }
        let id = match (options.deleted, self.groups.id(&group)) {
            (false, _) => self.ensure_group(&group)?,
            (true, None) => return Ok(Outcome::Done),
            // As in RocketMQ, the offsets of a lite consumer group are always deleted with it.
            (true, Some(_)) if self.bound_topic(&group).is_some() => {
                return Ok(self.delete_group(DeleteGroup { group }));
            }
            (true, Some(id)) => {
                self.reset_group_settings(id, group);
                id
            }
        };
        self.group_options.put(&mut self.change.batch, id.0, &bytes);
        Ok(Outcome::Done)
    }

    fn reset_group_settings(&mut self, id: ConsumerGroupId, group: ConsumerGroup) {
        for kind in [SettingKind::Group, SettingKind::Switch] {
            self.remove_setting_version(kind, group.to_string());
        }
        self.remove_group_attributes(id);
        self.switch_group(SwitchGroup { group: group.clone(), enabled: true });
        self.put_group(PutGroup { group, config: GroupConfig::default() });
    }

    /// Lists a group again that was deleted without its offsets.
    pub(crate) fn undelete_group(&mut self, id: ConsumerGroupId) {
        if self.group_options.get(id.0).is_some_and(|options| options.deleted) {
            self.group_options.remove(&mut self.change.batch, id.0);
        }
    }

    /// Whether only the offsets of a consumer group are left.
    pub(crate) fn is_deleted_group(&self, group: &ConsumerGroup) -> bool {
        self.options_of_group(group).is_some_and(|options| options.deleted)
    }

    pub(crate) fn options_of_topic(&self, topic: &Topic) -> Option<&TopicOptions> {
        self.topic_options.get(self.topics.id(topic)?.0)
    }

    pub(crate) fn options_of_group(&self, group: &ConsumerGroup) -> Option<&GroupOptions> {
        self.group_options.get(self.groups.id(group)?.0)
    }
}
