//! A topic's settings on its broker groups, before and during a change. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use proto::{
    BrokerName, Topic,
    admin::{Placement, TopicConfig, TopicHost, TopicOptions},
    spec::{Catalog, StoredTopic},
    v2::{MessageType, Permission},
};

use super::write::Write;
use crate::{
    TopicRoute,
    admin::queue_counts::{Counts, Edit, Hosts},
};

pub(super) struct Layout {
    /// The newest parts of all hosts, before the change.
    pub(super) stored: StoredTopic,
    /// The broker groups that take part, in name order.
    pub(super) groups: BTreeSet<BrokerName>,
    /// The counts after the change.
    pub(super) hosts: Hosts,
    pub(super) accepts: Vec<i32>,
    /// The feature level of each of `groups`.
    pub(super) levels: Vec<(BrokerName, u32)>,
    /// Changes of the options, by host.
    options: BTreeMap<BrokerName, TopicOptions>,
}

impl Layout {
    /// `route` is the topic's newest. Its hosts that are not among `catalogs` are dropped by a change
    /// of the route.
    pub(super) fn new(
        topic: &Topic,
        route: Option<&TopicRoute>,
        catalogs: Vec<(BrokerName, Catalog)>,
    ) -> Self {
        let mut stored = StoredTopic::default();
        let mut groups = BTreeSet::new();
        let mut levels = Vec::new();
        for (name, catalog) in catalogs {
            levels.push((name.clone(), catalog.feature_level));
            catalog.topics.get(topic.as_str()).into_iter().for_each(|entry| stored.merge(entry));
            groups.insert(name);
        }
        let accepts = route.map_or(&[MessageType::Normal][..], |route| &route.accepts);
        let accepts: Vec<_> = accepts.iter().map(|kind| i32::from(*kind)).collect();
        let permission = route.map_or(Permission::ReadWrite, |route| route.permission);
        stored.info.config = Some(TopicConfig {
            topic: topic.to_string(),
            queues: 0,
            permission: permission.into(),
            accepts: accepts.clone(),
        });
        stored.info.placement.clear();
        let mut hosts = Hosts::default();
        for (name, queues) in route.iter().flat_map(|route| &route.placement) {
            stored
                .info
                .placement
                .push(Placement { broker_name: name.to_string(), queues: *queues });
            if groups.contains(name) {
                let counts = stored.queues.get(name.as_str()).map(Counts::of);
                hosts.0.insert(name.clone(), counts.unwrap_or(Counts::plain(*queues, permission)));
            }
        }
        Self { stored, groups, hosts, accepts, levels, options: BTreeMap::new() }
    }

    /// Applies the settings of `host` to these broker groups, and adds those that are new.
    pub(super) fn edit(&mut self, chosen: &[BrokerName], host: &TopicHost) {
        let permission = host.permission.and_then(|number| Permission::try_from(number).ok());
        let edit = Edit { read: host.read_queues, write: host.write_queues, permission };
        self.hosts.edit(chosen, edit);
        let mut changes = host.options.clone().unwrap_or_default();
        if permission.is_some() {
            changes.write_wiped.get_or_insert(false);
        }
        for name in chosen {
            let options = self.options.entry(name.clone()).or_default();
            // Protobuf's merge lets present fields win, also those with a default value.
            options.static_queues.take_if(|_| changes.static_queues.is_some());
            options.migration.take_if(|_| changes.migration.is_some());
            prost::Message::merge(options, &prost::Message::encode_to_vec(&changes)[..])
                .expect("it was just encoded");
        }
    }

    /// Gives new hosts the local time, the tracing and `expire_unread` of the others, unless the change
    /// names them.
    pub(super) fn share_options(&mut self, new: &[BrokerName]) {
        let stored = || self.stored.queues.values().filter_map(|host| host.options.as_ref());
        let local_time_ms = stored().find_map(|options| options.local_time_ms);
        let trace = stored().find_map(|options| options.trace);
        let expire_unread = stored().find_map(|options| options.expire_unread);
        if local_time_ms.is_none() && trace.is_none() && expire_unread.is_none() {
            return;
        }

        for name in new {
            let options = self.options.entry(name.clone()).or_default();
            options.local_time_ms = options.local_time_ms.or(local_time_ms);
            options.trace = options.trace.or(trace);
            options.expire_unread = options.expire_unread.or(expire_unread);
        }
    }

    /// Marks these hosts as ordered, unless the change names their mark.
    pub(super) fn mark_as_ordered(&mut self, hosts: &[BrokerName]) {
        for name in hosts {
            self.options.entry(name.clone()).or_default().order.get_or_insert(true);
        }
    }

    /// The topic with the edited route.
    pub(super) fn routed(&self, version: u64) -> StoredTopic {
        let mut topic = self.stored.clone();
        topic.info.version = version;
        topic.info.placement = self.hosts.placement();
        let config = topic.info.config.get_or_insert_default();
        config.permission = self.hosts.permission().into();
        config.accepts.clone_from(&self.accepts);
        for (name, counts) in &self.hosts.0 {
            let queues = topic.queues.entry(name.to_string()).or_default();
            queues.read_queues = counts.read;
            queues.write_queues = counts.write;
            queues.permission = counts.permission.into();
            let changes = self.options.get(name).cloned().unwrap_or_default();
            queues.options = Some(queues.options.take().unwrap_or_default().changed(changes));
        }
        topic
    }

    /// The route of `topic` for one broker group; no part if it is not placed there.
    pub(super) fn write(&self, topic: &StoredTopic, broker: &BrokerName) -> Write {
        let mut parts = topic.route_for(broker.as_str());
        if let Some(route) = &mut parts.route {
            route.options = self.options.get(broker).cloned();
        }
        Write { broker: broker.clone(), is_new: false, parts }
    }
}
