//! The admin RPCs for read and write counts, and for the removal of topics.

use std::{collections::HashMap, time::Instant};

use proto::admin::{
    AddSubscriptionsRequest, ListQueueConfigsRequest, ListQueueConfigsResponse, QueueConfig,
    Subscription, UpdateTopicRequest,
};
use proto::v2::Permission;
use proto::{BrokerName, Timestamp, Topic};

use crate::machine::{QueueCounts, State, Subscribe, TopicState};
use crate::operations::Broker;
use crate::replica::Error;

/// The counts of a request that an access point has completed.
pub(super) fn counts(request: &UpdateTopicRequest) -> Result<QueueCounts, Error> {
    let permission = request.permission.and_then(|value| Permission::try_from(value).ok());
    match (request.read_queues, request.write_queues, permission) {
        (Some(read), Some(write), Some(permission)) if permission != Permission::Unspecified => {
            Ok(QueueCounts { read, write, permission })
        }
        _ => Err(Error::BadSetting { field: "queues", why: "need both counts and a permission" }),
    }
}

pub(crate) async fn list(
    broker: &Broker,
    request: &ListQueueConfigsRequest,
    deadline: Instant,
) -> Result<ListQueueConfigsResponse, Error> {
    let only = (!request.topic.is_empty()).then(|| request.topic.parse::<Topic>()).transpose()?;
    broker.replica.catch_up(deadline).await?;
    let mut response = ListQueueConfigsResponse::default();
    broker.view().read(|state| {
        let mut subscriptions = HashMap::<&Topic, Vec<Subscription>>::new();
        let wanted = request.with_subscriptions.then(|| state.all_subscriptions());
        for (topic, group, since) in wanted.into_iter().flatten() {
            if only.as_ref().is_none_or(|only| only == topic.name()) {
                let mut wire = Subscription::default();
                wire.topic = topic.name().to_string();
                wire.group = group.to_string();
                wire.since_ms = since.0;
                wire.has_consumed = Some(state.has_consumed(group, topic.name()));
                subscriptions.entry(topic.name()).or_default().push(wire);
            }
        }
        let to_wire = |topic: &TopicState| {
            let mut wire = queue_config(state, broker.name(), topic);
            wire.subscriptions = subscriptions.remove(topic.name()).unwrap_or_default();
            if request.with_subscriptions && only.is_some() {
                let orderly = state.orderly_groups(topic.name());
                wire.orderly_groups = orderly.iter().map(ToString::to_string).collect();
            }
            wire
        };
        response.queues = match &only {
            Some(only) => state.topic(only).into_iter().map(to_wire).collect(),
            None => state.topics().map(to_wire).collect(),
        };
        response.feature_level = state.level();
    });
    Ok(response)
}

pub(super) fn queue_config(state: &State, own: &BrokerName, topic: &TopicState) -> QueueConfig {
    let config = topic.queue_config();
    let mut wire = QueueConfig::default();
    wire.topic = topic.name().to_string();
    wire.broker_name = own.to_string();
    wire.read_queues = config.counts.read;
    wire.write_queues = config.counts.write;
    wire.permission = config.counts.permission.into();
    wire.last_write_queues = config.last_write;
    wire.version = topic.config().version;
    wire.options = state.catalog.options_of_topic(topic.name()).cloned();
    wire.keys = state.catalog.placement_history(topic.name()).and_then(|it| it.keys.clone());
    wire
}

pub(super) async fn add_subscriptions(
    broker: &Broker,
    request: AddSubscriptionsRequest,
    deadline: Instant,
) -> Result<(), Error> {
    let parse = |wire: &Subscription| {
        let group = wire.group.parse()?;
        let topic = wire.topic.parse()?;
        Ok(Subscribe { group, topic, since: Timestamp(wire.since_ms) })
    };
    let subscriptions = request.subscriptions.iter().map(parse).collect::<Result<_, Error>>()?;
    broker.catalog.add_subscriptions(subscriptions, deadline).await
}
