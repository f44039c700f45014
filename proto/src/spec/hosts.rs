//! The route part of a topic for one of its broker groups.

use super::topic::{StoredTopic, explicit};
use crate::{
    admin::{
        OtherHosts, PutTopicRequest, QueueConfig, SpecParts, TopicConfig, TopicHost, TopicOptions,
        UpdateTopicRequest,
    },
    queues::read_count_after,
};

impl StoredTopic {
    /// The route for `host`, from this topic's settings of all hosts. It leaves the options as they
    /// are. Without a route if the topic is not placed there.
    pub fn route_for(&self, host: &str) -> SpecParts {
        let mut hosts = self.spec().hosts;
        let Some(own) = hosts.iter().find(|other| other.broker_name == host).cloned() else {
            return SpecParts { topic: self.name().to_owned(), ..SpecParts::default() };
        };
        let is_shared = hosts.len() > 1;
        hosts.retain(|other| {
            *other != TopicHost { broker_name: other.broker_name.clone(), ..own.clone() }
        });
        SpecParts {
            topic: self.name().to_owned(),
            route: self.update(&own),
            other_hosts: is_shared.then_some(OtherHosts { version: self.info.version, hosts }),
            keys: self.keys().cloned(),
            ..SpecParts::default()
        }
    }

    /// The parts that `host`, which has `known`, lacks of this topic as `source` stores it.
    pub fn parts_for(&self, host: &str, known: Option<&Self>, source: &str) -> SpecParts {
        let nothing = Self::default();
        let mut parts = SpecParts { topic: self.name().to_owned(), ..SpecParts::default() };
        if self.info.placement.iter().all(|place| place.broker_name != host) {
            return parts;
        }
        if known.is_none_or(|known| known.info.version < self.info.version) {
            match self.with_all_hosts(source) {
                Some(whole) => {
                    parts = whole.route_for(host);
                    let options = whole.queues.get(host).and_then(|queues| queues.options.clone());
                    let route = parts.route.get_or_insert_default();
                    route.options = Some(explicit(options.unwrap_or_default()));
                }
                // A record of an old release knows no deduplication, and must not turn it off.
                None if self.keys().is_none() && known.is_some_and(Self::deduplicates) => {}
                None => {
                    parts.route = self.derived_route(host, known, source);
                    parts.keys = self.keys().cloned();
                }
            }
        }
        let known = known.unwrap_or(&nothing);
        parts.retention = Some(self.retention())
            .filter(|retention| retention.version > known.retention().version);
        parts.attributes = self
            .attributes
            .clone()
            .filter(|attributes| attributes.version > known.attributes_version());
        parts
    }

    fn deduplicates(&self) -> bool {
        self.keys().is_some_and(|keys| keys.deduplication.is_some())
    }

    /// This topic with the settings of every host, if `source` stored them with its route.
    fn with_all_hosts(&self, source: &str) -> Option<Self> {
        let others =
            self.other_hosts.as_ref().filter(|others| others.version == self.info.version)?;
        let usual = self.queues.get(source)?;
        let mut whole = self.clone();
        for place in &self.info.placement {
            let name = &place.broker_name;
            let queues = match others.hosts.iter().find(|host| host.broker_name == *name) {
                Some(host) => QueueConfig {
                    read_queues: host.read_queues(),
                    write_queues: host.write_queues(),
                    permission: host.permission(),
                    options: host.options.clone(),
                    ..usual.clone()
                },
                None => usual.clone(),
            };
            whole.queues.insert(name.clone(), queues);
        }
        Some(whole)
    }

    /// A record of an old release has no other hosts, so the counts follow from the placement.
    fn derived_route(
        &self,
        host: &str,
        known: Option<&Self>,
        source: &str,
    ) -> Option<UpdateTopicRequest> {
        let config = self.info.config.as_ref()?;
        let write = self.info.placement.iter().find(|place| place.broker_name == host)?.queues;
        let mut own = TopicHost {
            broker_name: host.to_owned(),
            read_queues: Some(write.max(1)),
            write_queues: Some(write),
            permission: Some(config.permission),
            options: None,
        };
        if let Some(known) = known {
            let (before, queues) = known.info.config.as_ref().zip(known.queues.get(host))?;
            if (before.queues, before.permission) == (write, config.permission) {
                own.read_queues = Some(queues.read_queues);
                own.write_queues = Some(queues.write_queues);
                own.permission = Some(queues.permission);
            } else {
                own.read_queues =
                    Some(read_count_after(queues.read_queues, queues.write_queues, write));
            }
        }
        let options = self.queues.get(source).and_then(|queues| queues.options.as_ref());
        let local_time_ms = Some(options.map_or(0, TopicOptions::local_time_ms));
        let trace = options.and_then(|options| options.trace);
        let expire_unread = Some(options.is_some_and(TopicOptions::expire_unread));
        let options =
            Some(TopicOptions { local_time_ms, trace, expire_unread, ..TopicOptions::default() });
        Some(UpdateTopicRequest { options, ..self.update(&own)? })
    }

    fn update(&self, own: &TopicHost) -> Option<UpdateTopicRequest> {
        let placement = self.info.placement.clone();
        let queues = placement.iter().find(|place| place.broker_name == own.broker_name)?.queues;
        let route = PutTopicRequest {
            config: Some(TopicConfig { queues, ..self.info.config.clone()? }),
            version: self.info.version,
            placement,
            ..PutTopicRequest::default()
        };
        Some(UpdateTopicRequest {
            topic: self.name().to_owned(),
            route: Some(route),
            read_queues: own.read_queues,
            write_queues: own.write_queues,
            permission: own.permission,
            ..UpdateTopicRequest::default()
        })
    }
}
