//! The stored parts of a topic, and the validation of a change.

use std::collections::BTreeMap;

use super::group::InvalidSpec;
use crate::{
    Topic,
    admin::{
        Attributes, OtherHosts, QueueConfig, Retention, TopicHost, TopicInfo, TopicKeys,
        TopicOptions, TopicSpec,
    },
    lite::{AttributeMap, InvalidAttribute, TopicAttributes},
    placement, queues, trace,
    v2::{MessageType, Permission},
};

/// A topic as one broker group stores it, or the newest parts of several.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StoredTopic {
    /// The route and the retention.
    pub info: TopicInfo,
    /// By broker name. Releases before feature level 6 report none.
    pub queues: BTreeMap<String, QueueConfig>,
    pub other_hosts: Option<OtherHosts>,
    pub attributes: Option<Attributes>,
}

impl StoredTopic {
    /// Takes the newer parts of `other`, and the settings of its hosts.
    pub fn merge(&mut self, other: &Self) {
        let own = self.retention();
        let retention = Some(other.retention()).filter(|retention| retention.version > own.version);
        let retention = retention.unwrap_or(own);
        if self.info.config.is_none() || other.info.version > self.info.version {
            self.info = other.info.clone();
        }
        self.set_retention(&retention);
        if other.attributes_version() > self.attributes_version() {
            self.attributes.clone_from(&other.attributes);
        }
        self.queues.extend(other.queues.clone());
    }

    pub fn name(&self) -> &str {
        self.info.config.as_ref().map_or("", |config| &config.topic)
    }

    pub fn retention(&self) -> Retention {
        Retention {
            topic: self.name().to_owned(),
            ms: self.info.retention_ms,
            bytes: self.info.retention_bytes,
            version: self.info.retention_version,
        }
    }

    pub fn set_retention(&mut self, retention: &Retention) {
        self.info.retention_ms = retention.ms;
        self.info.retention_bytes = retention.bytes;
        self.info.retention_version = retention.version;
    }

    pub fn attributes_version(&self) -> u64 {
        self.attributes.as_ref().map_or(0, |attributes| attributes.version)
    }

    /// The keys of the newest route that has any.
    pub fn keys(&self) -> Option<&TopicKeys> {
        let hosts = self.queues.values().filter(|host| host.keys.is_some());
        hosts.max_by_key(|host| host.version)?.keys.as_ref()
    }

    /// The specification, with every setting present.
    pub fn spec(&self) -> TopicSpec {
        let dedup = self.keys().and_then(|keys| keys.deduplication.clone()).unwrap_or_default();
        let config = self.info.config.clone().unwrap_or_default();
        let hosts = self.info.placement.iter().map(|place| {
            let stored = self.queues.get(&place.broker_name);
            TopicHost {
                broker_name: place.broker_name.clone(),
                read_queues: Some(stored.map_or(place.queues.max(1), |stored| stored.read_queues)),
                write_queues: Some(stored.map_or(place.queues, |stored| stored.write_queues)),
                permission: Some(stored.map_or(config.permission, |stored| stored.permission)),
                options: Some(stored.and_then(|stored| stored.options.clone()).unwrap_or_default()),
            }
        });
        TopicSpec {
            hosts: hosts.collect(),
            topic: config.topic,
            accepts: config.accepts,
            retention_ms: Some(self.info.retention_ms),
            retention_bytes: Some(self.info.retention_bytes),
            attributes: self.attributes.clone().unwrap_or_default().values,
            dedup_refuse_conflicts: Some(dedup.refuses_conflicts()),
            dedup_spread: Some(self.keys().is_some_and(TopicKeys::has_spread)),
            dedup_key: Some(dedup.key),
            dedup_window_ms: Some(dedup.window_ms),
            dedup_max_keys: Some(dedup.max_keys),
        }
    }
}

impl TopicSpec {
    /// Whether any of its hosts has `expire_unread`.
    pub fn expires_unread(&self) -> bool {
        let mut options = self.hosts.iter().filter_map(|host| host.options.as_ref());
        options.any(TopicOptions::expire_unread)
    }
}

/// The change that makes any options equal to these.
pub fn explicit(options: TopicOptions) -> TopicOptions {
    TopicOptions {
        order: Some(options.order()),
        sys_flag: Some(options.sys_flag()),
        multi_tag: Some(options.multi_tag()),
        write_wiped: Some(options.write_wiped()),
        local_time_ms: Some(options.local_time_ms()),
        trace: Some(options.trace()),
        expire_unread: Some(options.expire_unread()),
        order_conf: Some(options.order_conf.unwrap_or_default()),
        static_queues: Some(options.static_queues.unwrap_or_default()),
        migration: Some(options.migration.unwrap_or_default()),
    }
}

/// Converts RocketMQ's `+name=value` and `-name` to the attributes of a change.
///
/// # Errors
/// An item is in neither form, or sets an empty value.
pub fn attribute_changes(items: &[String]) -> Result<AttributeMap, InvalidAttribute> {
    let mut changes = AttributeMap::new();
    for item in items.iter().map(|item| item.trim()).filter(|item| !item.is_empty()) {
        let set = item.strip_prefix('+').and_then(|pair| pair.split_once('='));
        let set = set.filter(|(_, value)| !value.is_empty());
        let change = set.or_else(|| Some((item.strip_prefix('-')?, "")));
        let (name, value) = change.ok_or_else(|| InvalidAttribute::Syntax(item.to_owned()))?;
        changes.insert(name.to_owned(), value.to_owned());
    }
    Ok(changes)
}

/// `old` with the values of `changes`, of which an empty one removes its key.
pub fn changed_attributes(old: &AttributeMap, changes: &AttributeMap) -> AttributeMap {
    let mut new = old.clone();
    new.extend(changes.clone());
    new.retain(|_, value| !value.is_empty());
    new
}

/// Checks the settings of a change that do not depend on the cluster.
///
/// # Errors
/// One of them is invalid.
pub fn validate_topic(change: &TopicSpec) -> Result<Topic, InvalidSpec> {
    let topic: Topic = change.topic.parse()?;
    let is_type = |number: &i32| MessageType::try_from(*number).is_ok_and(|kind| kind as i32 > 0);
    if !change.accepts.iter().all(is_type) {
        return Err(InvalidSpec::new("accepts", "holds an unknown message type"));
    }
    TopicAttributes::parse(&changed_attributes(&AttributeMap::new(), &change.attributes))?;
    placement::dedup::validate(&topic, change)?;
    for host in &change.hosts {
        let is_known =
            |number| Permission::try_from(number).is_ok_and(|permission| permission as i32 > 0);
        if !host.permission.is_none_or(is_known) {
            return Err(InvalidSpec::new("permission", "must be none, read, write or both"));
        }
        if host.options.as_ref().is_some_and(TopicOptions::trace) {
            check_traceable(&topic)?;
        }
        let why = match host.options.as_ref().map_or(0, TopicOptions::local_time_ms) {
            0 => continue,
            _ if queues::is_internal(&topic) => {
                "cannot be set: retries and dead letters always stay local"
            }
            1..1000 => "must be at least 1s",
            _ => continue,
        };
        return Err(InvalidSpec::new("local time", why));
    }
    Ok(topic)
}

fn check_traceable(topic: &Topic) -> Result<(), InvalidSpec> {
    if queues::is_internal(topic) {
        let why = "cannot be set: retries and dead letters are traced with their original topic";
        return Err(InvalidSpec::new("trace", why));
    }
    if topic.as_str() == trace::TOPIC {
        return Err(InvalidSpec::new("trace", "cannot be set for the trace topic itself"));
    }
    Ok(())
}
