//! Applies `PutTopicSpec` and `PutGroupSpec`. Every part is checked before the first is stored.

use proto::lite::{GroupAttributes, TopicAttributes};
use proto::{ConsumerGroup, Topic, queues};

use super::commands::attributes::AttributeRecord;
use super::commands::spec::{PutGroupSpec, PutTopicSpec, Route, Versioned};
use super::commands::{settings::Setting, settings::SettingKey, topics::QueueCounts};
use super::keys::tombstone::Kind;
use super::{
    Attributes, Catalog, PutGroup, PutQueues, PutRetention, PutSetting, PutTopic, SettingKind,
    SwitchGroup,
};
use crate::machine::base::{Core, Outcome, Rejection};

const CHECKED: &str = "the part was checked";

/// The versions of a topic's parts; 0 for those that it lacks.
struct TopicVersions {
    route: u64,
    retention: u64,
    attributes: u64,
}

/// The same for a consumer group.
struct GroupVersions {
    config: u64,
    enabled: u64,
    options: u64,
    attributes: u64,
}

impl GroupVersions {
    fn highest(&self) -> u64 {
        self.config.max(self.enabled).max(self.options).max(self.attributes)
    }
}

impl Catalog {
    pub(crate) fn put_topic_spec(
        &mut self,
        core: &mut Core,
        c: PutTopicSpec,
    ) -> Result<Outcome, Rejection> {
        let PutTopicSpec { topic, route, retention, attributes, .. } =
            self.check_topic_spec(core, c)?;
        if let Some(route) = route {
            self.put_route(core, &topic, route);
        }
        if let Some(Versioned { version, value }) = retention {
            let retention = PutRetention { topic: topic.clone(), retention: value };
            self.put_checked(core, version, Setting::Retention(retention));
        }
        if let Some(Versioned { version, value }) = attributes {
            self.put_attributes(core, version, Attributes::Topic(topic, value)).expect(CHECKED);
        }
        Ok(Outcome::Done)
    }

    /// The command with the parts that it would store.
    pub(crate) fn check_topic_spec(
        &self,
        core: &Core,
        mut c: PutTopicSpec,
    ) -> Result<PutTopicSpec, Rejection> {
        let current = self.topic_versions(&c.topic);
        let exists = self.topic(&c.topic).is_some();
        if c.is_copy {
            let deleted = self.tombstones.version(Kind::Topic, c.topic.as_str());
            c.route.take_if(|route| route.config.version <= current.route.max(deleted));
            let is_absent = !exists && c.route.is_none();
            c.retention.take_if(|retention| {
                is_absent || retention.version <= current.retention.max(deleted)
            });
            c.attributes.take_if(|attributes| {
                is_absent || attributes.version <= current.attributes.max(deleted)
            });
        }
        match &c.route {
            Some(route) if c.create_only && exists && route.config.version != current.route => {
                return Err(Rejection::StaleVersion { current: current.route });
            }
            Some(route) => self.check_queues(core, &c.topic, &route.config, route.counts)?,
            None if exists || c.is_copy => {}
            None => return Err(Rejection::TopicNotFound),
        }
        check_version(c.retention.as_ref(), current.retention)?;
        check_version(c.attributes.as_ref(), current.attributes)?;
        Ok(c)
    }

    /// `wildcard` belongs to the attributes, and is stored only with them.
    pub(crate) fn put_group_spec(
        &mut self,
        core: &mut Core,
        c: PutGroupSpec,
        wildcard: Option<String>,
    ) -> Result<Outcome, Rejection> {
        let c = self.check_group_spec(core, c)?;
        if c.is_empty() {
            return Ok(Outcome::Done);
        }
        let PutGroupSpec { group, config, enabled, options, attributes, .. } = c;
        let id = self.ensure_group(core, &group).expect(CHECKED);
        if self.lanes.get(&group).is_some_and(|lane| lane.is_deleted) {
            self.group_options.remove(&mut core.batch, id.0);
        }
        if let Some(Versioned { version, value }) = config {
            let put = PutGroup { group: group.clone(), config: value };
            self.put_checked(core, version, Setting::Group(put));
        }
        if let Some(Versioned { version, value }) = enabled {
            let switch = SwitchGroup { group: group.clone(), enabled: value };
            self.put_checked(core, version, Setting::Switch(switch));
        }
        if let Some(Versioned { version, value }) = attributes {
            let attributes = Attributes::Group(group, value);
            let record = AttributeRecord { version, attributes, wildcard };
            self.put_attribute_record(core, record).expect(CHECKED);
        }
        if let Some(options) = options {
            self.group_options.put(&mut core.batch, id.0, &options.value);
        }
        Ok(Outcome::Done)
    }

    /// The command with the parts that it would store.
    pub(crate) fn check_group_spec(
        &self,
        core: &Core,
        mut c: PutGroupSpec,
    ) -> Result<PutGroupSpec, Rejection> {
        let current = self.group_versions(&c.group);
        if c.is_copy {
            let deleted = self.tombstones.version(Kind::Group, c.group.as_str());
            c.config.take_if(|config| config.version <= current.config.max(deleted));
            c.enabled.take_if(|enabled| enabled.version <= current.enabled.max(deleted));
            c.options.take_if(|options| options.version <= current.options.max(deleted));
            c.attributes
                .take_if(|attributes| attributes.version <= current.attributes.max(deleted));
        }
        check_version(c.config.as_ref(), current.config)?;
        check_version(c.enabled.as_ref(), current.enabled)?;
        check_version(c.options.as_ref(), current.options)?;
        check_version(c.attributes.as_ref(), current.attributes)?;
        let max = core.limits.consumer_groups;
        let is_new = !c.is_empty() && self.groups.id(&c.group).is_none();
        if is_new && self.groups.len() >= max as usize {
            return Err(Rejection::TooManyGroups { max });
        }
        Ok(c)
    }

    /// To be called before the topic is deleted.
    pub(crate) fn add_topic_tombstone(&mut self, core: &mut Core, topic: &Topic) {
        // No broker group copies these.
        if queues::is_internal(topic) {
            return;
        }
        let version = self.highest_topic_version(topic);
        self.tombstones.add(core, Kind::Topic, topic.as_str(), version);
    }

    /// To be called before the consumer group's settings are deleted.
    pub(crate) fn add_group_tombstone(&mut self, core: &mut Core, group: &ConsumerGroup) {
        let version = self.highest_group_version(group);
        self.tombstones.add(core, Kind::Group, group.as_str(), version);
    }

    /// The highest version of the topic's parts.
    pub(crate) fn highest_topic_version(&self, topic: &Topic) -> u64 {
        let TopicVersions { route, retention, attributes } = self.topic_versions(topic);
        route.max(retention).max(attributes)
    }

    pub(crate) fn highest_group_version(&self, group: &ConsumerGroup) -> u64 {
        self.group_versions(group).highest()
    }

    /// The lowest version that the topic's parts have for other broker groups. If an administrator
    /// has created it again after a deletion, even its defaults supersede the deleted one's settings.
    pub fn topic_version_floor(&self, topic: &Topic) -> u64 {
        let deleted = self.tombstones.version(Kind::Topic, topic.as_str());
        version_floor(deleted, self.topic_versions(topic).route)
    }

    /// The same for a consumer group.
    pub fn group_version_floor(&self, group: &ConsumerGroup) -> u64 {
        let deleted = self.tombstones.version(Kind::Group, group.as_str());
        version_floor(deleted, self.group_versions(group).highest())
    }

    fn put_route(&mut self, core: &mut Core, topic: &Topic, route: Route) {
        let Route { config, counts, options, other_hosts, keys } = route;
        let history = keys.as_ref().map(|keys| self.history_before(topic, keys));
        let write = config.queues;
        let is_plain = counts == QueueCounts::plain(write, config.permission);
        // As with `PutTopic`, a plain new topic has no time at which queues were opened.
        if is_plain && options.is_none() && self.topic(topic).is_none() {
            let put = PutTopic { topic: topic.clone(), config, create_only: true };
            assert!(matches!(self.create_topic(core, put), Outcome::TopicPut { .. }), "{CHECKED}");
        } else {
            let put = PutQueues { topic: topic.clone(), config, counts };
            self.put_queues(core, put).expect(CHECKED);
        }
        let id = self.topics.id(topic).expect("it was just stored");
        if let Some(options) = options {
            self.store_topic_options(core, id, &options);
        }
        self.other_hosts.put(&mut core.batch, id.0, &other_hosts);
        match history.zip(keys) {
            Some((history, keys)) => self.put_keys(core, id, history, &keys),
            None => self.placements.remove(&mut core.batch, id),
        }
    }

    fn put_checked(&mut self, core: &mut Core, version: u64, setting: Setting) {
        let outcome = self.put_setting(core, PutSetting { version, setting });
        assert_eq!(outcome, Outcome::Done, "{CHECKED}");
    }

    fn topic_versions(&self, topic: &Topic) -> TopicVersions {
        let attributes = Attributes::Topic(topic.clone(), TopicAttributes::default());
        TopicVersions {
            route: self.topic(topic).map_or(0, |known| known.config().version),
            retention: self.version_of(SettingKind::Retention, topic.as_str()),
            attributes: self.attributes_version(&attributes),
        }
    }

    fn group_versions(&self, group: &ConsumerGroup) -> GroupVersions {
        let attributes = Attributes::Group(group.clone(), GroupAttributes::default());
        GroupVersions {
            config: self.version_of(SettingKind::Group, group.as_str()),
            enabled: self.version_of(SettingKind::Switch, group.as_str()),
            options: self.options_of_group(group).map_or(0, |options| options.version),
            attributes: self.attributes_version(&attributes),
        }
    }

    /// The version of a setting; 0 if it was never set.
    pub fn version_of(&self, kind: SettingKind, name: &str) -> u64 {
        self.setting_version(&SettingKey { kind, name: name.to_owned() })
    }
}

fn version_floor(deleted: u64, current: u64) -> u64 {
    if deleted > 0 && current > deleted { deleted + 1 } else { 0 }
}

fn check_version<T>(part: Option<&Versioned<T>>, current: u64) -> Result<(), Rejection> {
    match part {
        Some(part) if part.version < current => Err(Rejection::StaleVersion { current }),
        Some(_) | None => Ok(()),
    }
}
