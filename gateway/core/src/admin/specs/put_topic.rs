//! `PutTopic` and `UpdateTopic`, as changes of a topic's specification.

use proto::admin::{
    Error, PutTopicRequest, PutTopicResponse, QueueConfig, TopicHost, TopicSpec,
    UpdateTopicRequest, UpdateTopicResponse,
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
        let change = TopicSpec {
            topic: config.topic,
            accepts: config.accepts,
            hosts: on_each(names, &host),
            ..Default::default()
        };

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
        let hosts = match request.broker_names {
            names if names.is_empty() => vec![host],
            names => on_each(names, &host),
        };
        let topic = request.topic.clone();
        let change = TopicSpec { topic, accepts: request.accepts, hosts, ..Default::default() };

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
}

fn on_each(names: Vec<String>, host: &TopicHost) -> Vec<TopicHost> {
    let named = |name| {
        let mut host = host.clone();
        host.broker_name = name;
        host
    };
    names.into_iter().map(named).collect()
}
