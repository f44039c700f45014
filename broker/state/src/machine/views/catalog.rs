//! Queries about topics and their consume queues.

use std::{collections::BTreeMap, sync::Arc};

use proto::{ConsumerGroup, QueueId, QueueOffset, Topic, users::Record};

use crate::machine::base::Rejection;
use crate::machine::catalog::commands::attributes::AttributeRecord;
use crate::machine::catalog::commands::settings::SettingKey;
use crate::machine::catalog::{
    Attributes, GroupConfig, PutGroupSpec, PutTopicSpec, Quota, QuotaTarget, TopicState,
};
use crate::machine::queues::QueueEntry;
use crate::machine::state::State;
use crate::store;

impl State {
    /// All topics, in the order of creation.
    pub fn topics(&self) -> impl Iterator<Item = &TopicState> {
        self.catalog.topics.iter()
    }

    /// Grows with every change of a topic.
    #[must_use]
    pub fn topics_version(&self) -> u64 {
        self.catalog.topics_version
    }

    /// Messages of a queue from `from` on, at most `limit`; none where there is no such topic or
    /// queue, or if only tiered storage holds the first. Long scans cost about 30 ns a message, and
    /// less for the latest ones.
    ///
    /// # Errors
    /// The store failed.
    pub fn scan(
        &self,
        topic: &Topic,
        queue: QueueId,
        from: QueueOffset,
        limit: usize,
    ) -> Result<Vec<QueueEntry>, store::Error> {
        match self.catalog.topics.id(topic) {
            Some(id) => self.queues.entries(&self.catalog, id, queue, from, limit),
            None => Ok(vec![]),
        }
    }

    /// The message at an offset, if the queue holds it.
    ///
    /// # Errors
    /// The store failed.
    pub fn entry(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Option<QueueEntry>, store::Error> {
        let found = self.scan(topic, queue, offset, 1)?;
        Ok(found.first().copied().filter(|entry| entry.offset == offset))
    }

    /// The settings of a consumer group, if it exists.
    #[must_use]
    pub fn group(&self, group: &ConsumerGroup) -> Option<&GroupConfig> {
        self.catalog.groups.id(group).map(|id| self.catalog.groups.config(id))
    }

    /// All consumer groups, in the order of creation.
    pub fn groups(&self) -> impl Iterator<Item = (&ConsumerGroup, &GroupConfig)> {
        self.catalog.groups.iter().map(|(_, name, config)| (name, config))
    }

    /// The records of all users by name, deleted ones included.
    #[must_use]
    pub fn users(&self) -> &BTreeMap<String, Arc<Record>> {
        &self.users.by_name
    }

    /// The quota of a target; unlimited if it has none.
    #[must_use]
    pub fn quota(&self, of: &QuotaTarget) -> Quota {
        self.catalog.quotas.0.get(of).copied().unwrap_or_default()
    }

    /// Every quota that sets a limit.
    pub fn quotas(&self) -> impl Iterator<Item = (&QuotaTarget, &Quota)> {
        self.catalog.quotas.iter()
    }

    /// The active run-time overrides, by key.
    pub fn live_settings(&self) -> impl Iterator<Item = (&str, &str)> {
        self.catalog.live_settings.0.iter().filter_map(|(key, setting)| {
            setting.value.as_deref().map(|value| (key.as_str(), value))
        })
    }

    /// The attributes that were set, with their versions, but without `lite.sub.wildcard`.
    pub fn attributes(&self) -> impl Iterator<Item = (u64, Attributes)> {
        self.attribute_records().map(|record| (record.version, record.attributes))
    }

    /// All attributes that were set.
    pub(crate) fn attribute_records(&self) -> impl Iterator<Item = AttributeRecord> {
        let topics = self.catalog.lite.topics.iter().map(|(id, (version, values))| {
            let attributes =
                Attributes::Topic(self.catalog.topics.get(*id).name().clone(), *values);
            AttributeRecord { version: *version, attributes, wildcard: None }
        });
        let groups = self.catalog.lite.groups();
        topics.chain(groups.map(|(id, known)| known.record(self.catalog.groups.name(id).clone())))
    }

    /// The parent topic whose lite topics a consumer group consumes.
    #[must_use]
    pub fn bound_topic(&self, group: &ConsumerGroup) -> Option<&Topic> {
        self.catalog.bound_topic(group)
    }

    /// The version with which a key was last set or unset; 0 if it never was.
    #[must_use]
    pub fn live_setting_version(&self, key: &str) -> u64 {
        self.catalog.live_setting_version(key)
    }

    /// Whether a consumer group may consume. One that does not exist may.
    #[must_use]
    pub fn is_enabled(&self, group: &ConsumerGroup) -> bool {
        self.catalog.is_enabled(group)
    }

    /// A topic, if it exists.
    #[must_use]
    pub fn topic(&self, topic: &Topic) -> Option<&TopicState> {
        self.catalog.topic(topic)
    }

    /// The version of a setting; 0 if it was never set.
    #[must_use]
    pub fn setting_version(&self, of: &SettingKey) -> u64 {
        self.catalog.setting_version(of)
    }

    /// Checks that the broker group is within its queue limit if the topic has `queues` queues.
    /// A topic has at least one, and keeps all that it ever had.
    pub fn check_queue_limit(&self, topic: &Topic, queues: u32) -> Result<(), Rejection> {
        self.catalog.check_queue_limit(&self.core, topic, queues)
    }

    /// The command with the parts that it would store now.
    pub fn check_topic_spec(&self, put: PutTopicSpec) -> Result<PutTopicSpec, Rejection> {
        self.catalog.check_topic_spec(&self.core, put)
    }

    /// The command with the parts that it would store now.
    pub fn check_group_spec(&self, put: PutGroupSpec) -> Result<PutGroupSpec, Rejection> {
        self.catalog.check_group_spec(&self.core, put)
    }
}
