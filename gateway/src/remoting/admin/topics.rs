//! Admin requests for topics.

use std::collections::{BTreeMap, BTreeSet};

use proto::{
    BrokerName,
    acl::Actions,
    admin::{
        ChangeRequest, DescribeTopicRequest, LimitedKind, ListGroupsRequest,
        ListQueueConfigsRequest, ListTopicsRequest, QueueConfig, TopicInfo, UpdateTopicRequest,
        change_request::Change,
    },
    queues, remoting,
    v2::MessageType,
};
use serde_json::{Value, json};

use super::{admin, data_version};
use crate::{
    remoting::{
        call::{Call, Outcome, json, on_topic, success},
        requests::routes::{READ, WRITE, perm},
    },
    status::{Refusal, remoting::Rejection},
};

const MESSAGE_TYPE: &str = "message.type";
const MIXED: [MessageType; 4] =
    [MessageType::Normal, MessageType::Fifo, MessageType::Delay, MessageType::Transaction];

/// Sets the counts and the permission on one broker group; tools send it to each. A new topic
/// without a message type accepts all.
pub(in crate::remoting) async fn put(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    call.authorize(
        "UpdateAndCreateTopic",
        [on_topic(&topic, Actions::CREATE.or(Actions::UPDATE))],
    )?;
    let attributes = call.text("attributes").split(',');
    let kind = attributes
        .filter_map(|it| it.strip_prefix('+')?.split_once('='))
        .find(|(key, _)| *key == MESSAGE_TYPE);
    let accepts = match kind.map(|(_, name)| name) {
        Some("MIXED" | "UNSPECIFIED") => MIXED.to_vec(),
        Some(name) => vec![
            MessageType::from_str_name(name)
                .ok_or_else(|| Rejection::invalid(format!("unknown message type {name}")))?,
        ],
        None => match call.server.leaders.find_topic(&call.caller, &topic).await {
            Err(Refusal::TopicNotFound(_)) => MIXED.to_vec(),
            known => known?.accepts.clone(),
        },
    };
    let bits: u32 = call.required("perm")?;
    let mut request = UpdateTopicRequest::default();
    request.topic = topic.to_string();
    request.broker_names = vec![call.broker_group().await?.to_string()];
    request.read_queues = call.optional("readQueueNums")?;
    request.write_queues = Some(call.required("writeQueueNums")?);
    request.permission = Some(queues::permission(bits & READ != 0, bits & WRITE != 0).into());
    request.accepts = accepts.into_iter().map(Into::into).collect();
    admin!(call, admin.update_topic, request);
    let changes = call.text("attributes").split(',').map(str::to_owned).collect();
    super::attributes::edit(call, LimitedKind::Topic, topic.to_string(), changes).await?;
    Ok(success())
}

/// Deletes a topic in every broker group of the cluster.
pub(in crate::remoting) async fn delete(call: &mut Call) -> Outcome {
    admin!(
        call,
        admin.change,
        ChangeRequest { change: Some(Change::DeleteTopic(call.topic()?.to_string())) }
    );
    Ok(success())
}

/// Tools delete a topic's route and order configuration from NameServers, which store neither here.
pub(in crate::remoting) fn nothing_to_delete(call: &mut Call) -> Outcome {
    call.authorize("DeleteInNameServer", [])?;
    Ok(success())
}

/// Lists topic names, plus a retry topic for each consumer group: tools find the groups that way.
pub(in crate::remoting) async fn names(call: &mut Call) -> Outcome {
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
        .filter_map(|it| Some(remoting::retry_topic(&it.group.parse().ok()?).to_string()));
    Ok(json(&json!({ "topicList": topics.chain(retries).collect::<BTreeSet<_>>() })))
}

/// Timers, transactions and offsets are state here, so no topic holds them.
pub(in crate::remoting) fn system_names(call: &mut Call) -> Outcome {
    call.authorize("GetSystemTopicList", [])?;
    Ok(json(&json!({ "topicList": [] })))
}

pub(in crate::remoting) async fn all_configs(call: &mut Call) -> Outcome {
    let topics = admin!(call, admin.list_topics, ListTopicsRequest {}).topics;
    let broker = call.broker_group().await?;
    let queues = admin!(call, admin.list_queue_configs, ListQueueConfigsRequest::default()).queues;
    let queues = queues.iter().filter(|it| it.broker_name == broker.as_str());
    let queues: BTreeMap<_, _> = queues.map(|it| (it.topic.as_str(), it)).collect();
    let config = |info| config_at(info, &broker, |topic| queues.get(topic).copied());
    let table: BTreeMap<_, _> = topics.iter().filter_map(config).collect();
    Ok(json(&json!({ "topicConfigTable": table, "dataVersion": data_version() })))
}

pub(in crate::remoting) async fn config(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    call.authorize("GetTopicConfig", [on_topic(&topic, Actions::GET)])?;
    if remoting::retrying_group(&topic).is_some() {
        return Ok(json(&topic_config(topic.as_str(), (1, 1), READ | WRITE, "MIXED")));
    }
    let broker = call.broker_group().await?;
    call.server.leaders.find_topic(&call.caller, &topic).await?;
    let info =
        admin!(call, admin.describe_topic, DescribeTopicRequest { topic: topic.to_string() }).topic;
    let mut request = ListQueueConfigsRequest::default();
    request.topic = topic.to_string();
    let queues = admin!(call, admin.list_queue_configs, request).queues;
    let queues = queues.iter().find(|it| it.broker_name == broker.as_str());
    let config = info.as_ref().and_then(|info| config_at(info, &broker, |_| queues));
    Ok(json(&config.ok_or(Refusal::TopicNotFound(topic))?.1))
}

/// The name and settings of a topic, if the broker group has it.
fn config_at<'a, 'q>(
    info: &'a TopicInfo,
    broker: &BrokerName,
    queues_of: impl Fn(&str) -> Option<&'q QueueConfig>,
) -> Option<(&'a str, Value)> {
    let config = info.config.as_ref()?;
    let share = info.placement.iter().find(|share| share.broker_name == broker.as_str())?;
    let kind = match config.accepts[..] {
        [only] => MessageType::try_from(only).ok()?.as_str_name(),
        _ => "MIXED",
    };
    let (counts, permission) = match queues_of(&config.topic) {
        Some(queues) => ((queues.read_queues, queues.write_queues), queues.allowed()),
        None => ((share.queues, share.queues), config.permission.try_into().ok()?),
    };
    let name = remoting::topic_name(&config.topic);
    Some((name, topic_config(name, counts, perm(permission), kind)))
}

fn topic_config(name: &str, (read, write): (u32, u32), perm: u32, kind: &str) -> Value {
    json!({
        "topicName": name,
        "readQueueNums": read,
        "writeQueueNums": write,
        "perm": perm,
        "topicFilterType": "SINGLE_TAG",
        "attributes": { MESSAGE_TYPE: kind },
    })
}
