//! The RPCs that change one part of a specification, as changes of the whole.

use proto::{
    admin::{
        Error, GroupOptions, GroupSpec, LimitedKind, PutAttributesRequest, PutAttributesResponse,
        PutGroupRequest, PutGroupResponse, PutTopicRequest, PutTopicResponse, QueueConfig,
        Retention, RetryBackoff, SwitchGroup, TopicHost, TopicSpec, UpdateTopicRequest,
        UpdateTopicResponse,
    },
    lite::{AllGroupAttributes, AttributeMap, TopicAttributes},
    spec::{POP, PULL},
};

use super::write::Mode;
use crate::{
    Caller,
    admin::{AdminFanout, fanout::rejected},
};

impl AdminFanout {
    pub(in crate::admin) async fn put(
        &self,
        caller: &Caller,
        request: PutTopicRequest,
    ) -> Result<PutTopicResponse, Error> {
        let config = request.config.unwrap_or_default();
        if config.accepts.is_empty() {
            let why = "accepts: must list the message types that the topic accepts";
            return Err(rejected(why.to_owned()));
        }
        let mut names = request.broker_names;
        if names.is_empty() {
            names = self.groups(caller).await?.iter().map(ToString::to_string).collect();
        }
        let host = TopicHost {
            write_queues: Some(config.queues),
            permission: Some(config.permission),
            ..Default::default()
        };
        let mut change = topic(config.topic);
        change.accepts = config.accepts;
        change.hosts = on_each(names, &host);
        let mode = Mode { create_only: request.create_only, ..Mode::default() };
        let info = self.alter_topic(caller, change, mode).await?.topic_info.unwrap_or_default();
        Ok(PutTopicResponse { error: None, version: info.version, placement: info.placement })
    }

    pub(in crate::admin) async fn update(
        &self,
        caller: &Caller,
        request: UpdateTopicRequest,
    ) -> Result<UpdateTopicResponse, Error> {
        let host = TopicHost {
            read_queues: request.read_queues,
            write_queues: request.write_queues,
            permission: request.permission,
            options: request.options,
            ..Default::default()
        };
        let mut change = topic(request.topic.clone());
        change.accepts = request.accepts;
        change.hosts = match request.broker_names {
            names if names.is_empty() => vec![host],
            names => on_each(names, &host),
        };
        let altered = self.alter_topic(caller, change, Mode::default()).await?;
        let info = altered.topic_info.unwrap_or_default();
        let mut response = UpdateTopicResponse::default();
        for host in altered.topic.unwrap_or_default().hosts {
            response.queues.push(QueueConfig {
                topic: request.topic.clone(),
                read_queues: host.read_queues(),
                write_queues: host.write_queues(),
                permission: host.permission(),
                version: info.version,
                broker_name: host.broker_name,
                ..Default::default()
            });
        }
        response.topic = Some(info);
        Ok(response)
    }

    pub(in crate::admin) async fn set_retention(
        &self,
        caller: &Caller,
        retention: Retention,
    ) -> Result<(), Error> {
        let mut change = topic(retention.topic);
        change.retention_ms = Some(retention.ms);
        change.retention_bytes = Some(retention.bytes);
        let mode = Mode { update_only: true, ..Mode::default() };
        self.alter_topic(caller, change, mode).await.map(drop)
    }

    /// Replaces all attributes of a topic or a consumer group.
    pub(in crate::admin) async fn set_attributes(
        &self,
        caller: &Caller,
        request: PutAttributesRequest,
    ) -> Result<PutAttributesResponse, Error> {
        let attributes = request.attributes.unwrap_or_default();
        let replacing = |names: &[&str]| -> AttributeMap {
            let defaults = names.iter().map(|name| ((*name).to_owned(), String::new()));
            defaults.chain(attributes.values.clone()).collect()
        };
        let mode = Mode { update_only: true, ..Mode::default() };
        match attributes.kind() {
            LimitedKind::Topic => {
                let mut change = topic(attributes.name.clone());
                change.attributes = replacing(TopicAttributes::NAMES);
                self.alter_topic(caller, change, mode).await?;
            }
            LimitedKind::Group => {
                let mut change = group(attributes.name.clone());
                change.attributes = replacing(AllGroupAttributes::NAMES);
                self.alter_group(caller, change, mode).await?;
            }
            LimitedKind::Client | LimitedKind::Unspecified => {
                return Err(rejected("kind: must be a topic or a consumer group".to_owned()));
            }
        }
        Ok(PutAttributesResponse::default())
    }

    pub(in crate::admin) async fn set_group_config(
        &self,
        caller: &Caller,
        request: PutGroupRequest,
    ) -> Result<PutGroupResponse, Error> {
        let config = request.config.unwrap_or_default();
        let backoff =
            RetryBackoff { steps_ms: config.backoff_ms, exponential: config.exponential_backoff };
        let mut change = group(config.group);
        change.fifo = Some(config.fifo);
        change.max_attempts = Some(config.max_attempts);
        change.backoff = Some(backoff);
        self.alter_group(caller, change, Mode::default()).await?;
        Ok(PutGroupResponse::default())
    }

    pub(in crate::admin) async fn switch_group(
        &self,
        caller: &Caller,
        switch: SwitchGroup,
    ) -> Result<(), Error> {
        let mut change = group(switch.group);
        change.enabled = Some(switch.enabled);
        self.alter_group(caller, change, Mode::default()).await.map(drop)
    }

    pub(in crate::admin) async fn replace_group_options(
        &self,
        caller: &Caller,
        options: GroupOptions,
    ) -> Result<(), Error> {
        let mut change = group(options.group);
        change.broadcast_disabled = Some(options.broadcast_disabled);
        change.retries_disabled = Some(options.retries_disabled);
        change.notify_disabled = Some(options.notify_disabled);
        change.expire_unread = Some(options.expire_unread);
        change.ignore_order = Some(options.ignore_order);
        change.informational = Some(options.informational);
        let pulled = options.pull_topics.into_iter().map(|topic| (topic, PULL.to_owned()));
        let popped = options.pop_topics.into_iter().map(|topic| (topic, POP.to_owned()));
        change.request_modes = pulled.chain(popped).collect();
        let mode = Mode { replaces_request_modes: true, ..Mode::default() };
        self.alter_group(caller, change, mode).await.map(drop)
    }
}

fn topic(name: String) -> TopicSpec {
    TopicSpec { topic: name, ..Default::default() }
}

fn group(name: String) -> GroupSpec {
    GroupSpec { group: name, ..Default::default() }
}

fn on_each(names: Vec<String>, host: &TopicHost) -> Vec<TopicHost> {
    let named = |name| {
        let mut host = host.clone();
        host.broker_name = name;
        host
    };
    names.into_iter().map(named).collect()
}
