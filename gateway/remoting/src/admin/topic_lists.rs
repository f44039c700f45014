//! Lists topics and their settings.

use std::collections::{BTreeMap, BTreeSet};

use gateway_core::status::Refusal;
use proto::{
    BrokerName,
    acl::Actions,
    admin::{
        DescribeTopicRequest, LimitedKind, ListGroupsRequest, ListTopicsRequest, QueueConfig,
        TopicInfo,
    },
    lite::AttributeMap,
    remoting::{
        self,
        routes::{READ, WRITE, perm},
    },
    topic_attributes::{self, HOUR_MS, MESSAGE_TYPE, RESERVE_TIME},
};
use serde_json::{Value, json};

use super::{admin, attributes, data_version, static_topics, topics::queue_configs};
use crate::{
    call::{Call, Outcome, json, on_topic},
    number_keys::json_for,
};

/// Lists topic names, plus a retry topic for each consumer group: tools find the groups that way.
pub(crate) async fn names(call: &mut Call) -> Outcome {
    let mut topics = admin!(call, admin.list_topics, ListTopicsRequest {}).topics;
    let groups = admin!(call, admin.list_groups, ListGroupsRequest {}).groups;
    if let Some(cluster) = call.frame.field("cluster") {
        let is_there =
            |name: &str| name.parse().is_ok_and(|name| call.server.cluster_of(&name) == cluster);
        topics.retain(|info| info.placement.iter().any(|share| is_there(&share.broker_name)));
    }
    let topics = topics
        .iter()
        .filter_map(|info| Some(remoting::topic_name(&info.config.as_ref()?.topic).to_owned()));
    let retries = groups
        .iter()
        .filter_map(|config| Some(remoting::retry_topic(&config.group.parse().ok()?).to_string()));
    Ok(json(&json!({ "topicList": topics.chain(retries).collect::<BTreeSet<_>>() })))
}

/// Timers, transactions and offsets are state here, so no topic holds them.
pub(crate) async fn system_names(call: &mut Call) -> Outcome {
    call.authorize("GetSystemTopicList", [])?;
    let address = call.store_host(&call.any_broker_group().await?);
    Ok(json(&json!({ "topicList": [], "brokerAddr": address.to_string() })))
}

pub(crate) async fn all_configs(call: &mut Call) -> Outcome {
    let topics = admin!(call, admin.list_topics, ListTopicsRequest {}).topics;
    let broker = call.broker_group().await?;
    let queues = queue_configs(call, "").await?;
    let queues = queues.iter().filter(|config| config.broker_name == broker.as_str());
    let queues: BTreeMap<_, _> = queues.map(|config| (config.topic.as_str(), config)).collect();
    let names = topics.iter().map(|topic| name(topic).to_owned()).collect();
    let mut attributes = attributes::all(call, LimitedKind::Topic, names).await?;
    let config = |info| {
        let attributes = attributes.remove(name(info)).unwrap_or_default();
        let config = config_at(info, &broker, queues.get(name(info)).copied(), attributes)?;
        Some((remoting::topic_name(name(info)), config))
    };
    let table: BTreeMap<_, _> = topics.iter().filter_map(config).collect();
    let mapping = |(topic, config): (&&str, &&QueueConfig)| {
        Some(((*topic).to_owned(), static_topics::detail(config)?))
    };
    let mappings: BTreeMap<_, _> = queues.iter().filter_map(mapping).collect();
    let body = json!({
        "topicConfigTable": table,
        "topicQueueMappingDetailMap": mappings,
        // RocketMQ fills it only when a broker registers.
        "topicQueueMappingInfoMap": {},
        "dataVersion": data_version(),
        "mappingDataVersion": data_version(),
    });
    Ok(json_for(call, &body).with("totalTopicNum", table.len()))
}

pub(crate) async fn config(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    call.authorize("GetTopicConfig", [on_topic(&topic, Actions::GET)])?;
    if remoting::retrying_group(&topic).is_some() {
        return Ok(json(&json!({
            "topicName": topic.as_str(),
            "readQueueNums": 1,
            "writeQueueNums": 1,
            "perm": READ | WRITE,
        })));
    }
    let broker = call.broker_group().await?;
    call.server.leaders.find_topic(&call.caller, &topic).await?;
    let info =
        admin!(call, admin.describe_topic, DescribeTopicRequest { topic: topic.to_string() }).topic;
    let queues = queue_configs(call, topic.as_str()).await?;
    let queues = queues.iter().find(|config| config.broker_name == broker.as_str());
    let attributes = attributes::get(call, LimitedKind::Topic, topic.as_str()).await?;
    let config = info.and_then(|info| config_at(&info, &broker, queues, attributes));
    let mut config = config.ok_or(Refusal::TopicNotFound(topic))?;
    if let Some(detail) = queues.and_then(static_topics::detail) {
        config["mappingDetail"] = detail;
    }
    Ok(json_for(call, &config))
}

fn name(info: &TopicInfo) -> &str {
    info.config.as_ref().map_or("", |config| &config.topic)
}

/// RocketMQ's `TopicConfig`, if the broker group has the topic.
fn config_at(
    info: &TopicInfo,
    broker: &BrokerName,
    queues: Option<&QueueConfig>,
    mut attributes: AttributeMap,
) -> Option<Value> {
    let config = info.config.as_ref()?;
    let share = info.placement.iter().find(|share| share.broker_name == broker.as_str())?;
    let (read, write, permission) = match queues {
        Some(queues) => (queues.read_queues, queues.write_queues, queues.allowed()),
        None => (share.queues, share.queues, config.permission.try_into().ok()?),
    };
    let kind = match config.accepts[..] {
        [_] => topic_attributes::describe(&config.accepts),
        _ => "MIXED".to_owned(),
    };
    attributes.insert(MESSAGE_TYPE.to_owned(), kind);
    if info.retention_ms > 0 {
        // Rounded so that a tool which writes it back shortens nothing, and overflows nothing.
        let hours = info.retention_ms.div_ceil(HOUR_MS).min(u64::MAX / HOUR_MS);
        attributes.insert(RESERVE_TIME.to_owned(), hours.to_string());
    }
    let options = queues.and_then(|config| config.options.clone()).unwrap_or_default();
    Some(json!({
        "topicName": remoting::topic_name(&config.topic),
        "readQueueNums": read,
        "writeQueueNums": write,
        "perm": perm(permission),
        "topicFilterType": if options.multi_tag() { "MULTI_TAG" } else { "SINGLE_TAG" },
        "topicSysFlag": options.sys_flag(),
        "order": options.order(),
        "attributes": attributes,
    }))
}
