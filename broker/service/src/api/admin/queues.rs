//! The admin RPCs for read and write counts, and for the removal of topics.

use std::time::Instant;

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

    let is_for_one = only.is_some();
    let describe = |state: &State, topic: &Topic| {
        let mut wire = queue_config(state, broker.name(), state.topic(topic)?);
        if request.with_subscriptions {
            wire.subscriptions = subscriptions_of(state, topic);
        }
        if request.with_subscriptions && is_for_one {
            let orderly = state.orderly_groups(topic);
            wire.orderly_groups = orderly.iter().map(ToString::to_string).collect();
        }
        Some(wire)
    };

    let view = broker.view();
    let mut response =
        ListQueueConfigsResponse { feature_level: view.level(), ..Default::default() };
    for topic in only.map_or_else(|| view.topic_names(), |topic| vec![topic]) {
        response.queues.extend(view.read(|state| describe(state, &topic)));
    }
    Ok(response)
}

fn subscriptions_of(state: &State, topic: &Topic) -> Vec<Subscription> {
    let mut subscriptions = Vec::new();
    for group in state.readers_of(topic) {
        let wire = Subscription {
            topic: topic.to_string(),
            group: group.to_string(),
            since_ms: state.subscribed_since(&group, topic).unwrap_or_default().0,
            has_consumed: Some(state.has_consumed(&group, topic)),
            has_position: state.has_position(&group, topic),
            ..Default::default()
        };
        subscriptions.push(wire);
    }
    subscriptions
}

pub(super) fn queue_config(state: &State, own: &BrokerName, topic: &TopicState) -> QueueConfig {
    let config = topic.queue_config();
    QueueConfig {
        topic: topic.name().to_string(),
        broker_name: own.to_string(),
        read_queues: config.counts.read,
        write_queues: config.counts.write,
        permission: config.counts.permission.into(),
        last_write_queues: config.last_write,
        version: topic.config().version,
        options: state.catalog.options_of_topic(topic.name()).cloned(),
        keys: state
            .catalog
            .placement_history(topic.name())
            .and_then(|history| history.keys.clone()),
        ..Default::default()
    }
}

pub(super) async fn add_subscriptions(
    broker: &Broker,
    request: AddSubscriptionsRequest,
    deadline: Instant,
) -> Result<(), Error> {
    let mut subscriptions = Vec::with_capacity(request.subscriptions.len());
    let mut with_position = Vec::new();

    for wire in &request.subscriptions {
        let group = wire.group.parse()?;
        let topic = wire.topic.parse()?;
        let subscription = Subscribe { group, topic, since: Timestamp(wire.since_ms) };

        // A broker group that has missed a deletion must not bring the consumer group back.
        let is_deleted = broker.view().read(|state| {
            state.group(&subscription.group).is_none()
                && state.catalog.tombstones.of_group(&subscription.group) > wire.since_ms
        });
        if wire.known_deletion.is_none() || !is_deleted {
            with_position.extend(wire.has_position.then(|| subscription.clone()));
            subscriptions.push(subscription);
        }
    }

    broker.catalog.add_subscriptions(subscriptions, deadline).await?;
    with_position.retain(|Subscribe { group, .. }| {
        !broker.view().read(|state| state.catalog.is_deleted_group(group))
    });
    broker.catalog.keep_unread(with_position, deadline).await
}
