//! Wire conversions of topics for the admin service.

use proto::admin::{
    DescribeTopicRequest, DescribeTopicResponse, Placement, PutTopicRequest, QueueInfo,
    TopicConfig, TopicInfo,
};
use proto::v2::{MessageType, Permission};
use proto::{BrokerName, Topic};

use super::local::deadline;
use crate::machine::{self, SettingKind, State, TopicState};
use crate::operations::catalog::topics::QueueRange;
use crate::operations::{Broker, TopicSpec};
use crate::replica::Error;

fn placement_of(wire: &[Placement]) -> Result<Vec<(BrokerName, u32)>, Error> {
    wire.iter().map(|part| Ok((part.broker_name.parse()?, part.queues))).collect()
}

pub(super) fn placement_to(placement: &[(BrokerName, u32)]) -> Vec<Placement> {
    let part = |(name, queues): &(BrokerName, u32)| Placement {
        broker_name: name.to_string(),
        queues: *queues,
    };
    placement.iter().map(part).collect()
}

pub(super) fn spec_of(request: PutTopicRequest) -> Result<TopicSpec, Error> {
    let config = request.config.unwrap_or_default();
    let bad = |field, why| Error::BadSetting { field, why };
    let kind = |kind: &i32| {
        MessageType::try_from(*kind).map_err(|_| bad("accepts", "holds an unknown message type"))
    };
    Ok(TopicSpec {
        topic: config.topic.parse()?,
        queues: config.queues,
        permission: Permission::try_from(config.permission)
            .map_err(|_| bad("permission", "is unknown"))?,
        accepts: config.accepts.iter().map(kind).collect::<Result<_, _>>()?,
        version: request.version,
        placement: placement_of(&request.placement)?,
    })
}

pub(super) async fn describe(
    broker: &Broker,
    request: DescribeTopicRequest,
) -> Result<DescribeTopicResponse, Error> {
    let topic: Topic = request.topic.parse()?;
    let (config, queues) = broker.catalog.describe_topic(&topic, deadline()).await?;

    let queue = |range: QueueRange| QueueInfo {
        broker_name: broker.name().to_string(),
        queue_id: range.queue.0,
        min_offset: range.min.0,
        max_offset: range.max.0,
    };
    Ok(DescribeTopicResponse {
        error: None,
        topic: Some(broker.view().read(|state| topic_info(state, &topic, &config))),
        queues: queues.into_iter().map(queue).collect(),
    })
}

pub(super) fn topic_info(state: &State, topic: &Topic, config: &machine::TopicConfig) -> TopicInfo {
    let retention = state.topic(topic).map(TopicState::retention).unwrap_or_default();
    TopicInfo {
        config: Some(TopicConfig {
            topic: topic.to_string(),
            queues: config.queues,
            permission: config.permission.into(),
            accepts: config.accepts.iter().map(|kind| (*kind).into()).collect(),
        }),
        placement: placement_to(&config.placement),
        version: config.version,
        retention_ms: retention.ms,
        retention_bytes: retention.bytes,
        retention_version: state.catalog.version_of(SettingKind::Retention, topic.as_str()),
    }
}
