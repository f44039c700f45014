//! Admin requests for consumer groups and connected clients.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use proto::{
    ConsumerGroup,
    acl::Actions,
    admin::{
        ChangeRequest, GroupConfig, GroupProgressRequest, LimitedKind, ListGroupsRequest,
        PutGroupRequest, QueueProgress, ResetOffsetsRequest, SwitchGroup, change_request::Change,
        reset_offsets_request::To,
    },
    classic::{self, Client, Relay, request::Operation},
    remoting::{self, Frame, json::offset_table},
    users::Permission,
    v2::FilterType,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{admin, data_version, message_queue};
use crate::{
    remoting::call::{Call, Outcome, json, success},
    status::remoting::{CONSUMER_NOT_ONLINE, Rejection, SUBSCRIPTION_GROUP_NOT_EXIST},
};

/// A client may dump all its threads for its response.
const RUNNING_INFO_TIMEOUT: Duration = Duration::from_secs(10);
/// Below the 50 s that `brokerConsumeStats` waits.
const ALL_PROGRESS_TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Settings {
    group_name: String,
    consume_enable: Option<bool>,
    consume_message_orderly: Option<bool>,
    retry_max_times: Option<u32>,
    /// `+name` with its value, or `-name`.
    attributes: Option<BTreeMap<String, String>>,
}

/// RocketMQ's default number of retries.
const RETRIES: u32 = 16;

/// Creates or updates a consumer group in every broker group of the cluster. Its backoff is kept.
pub(in crate::remoting) async fn put(call: &mut Call) -> Outcome {
    let settings: Settings = call.body()?;
    let group = settings.group_name;
    let before = list(call).await?.into_iter().find(|it| it.group == group).unwrap_or_default();
    let config = GroupConfig {
        group: group.clone(),
        fifo: settings.consume_message_orderly.unwrap_or_default(),
        max_attempts: settings.retry_max_times.unwrap_or(RETRIES).saturating_add(1),
        backoff_ms: before.backoff_ms,
        exponential_backoff: before.exponential_backoff,
        ..GroupConfig::default()
    };
    admin!(call, admin.put_group, PutGroupRequest { config: Some(config) });
    let changes =
        settings.attributes.into_iter().flatten().map(|(name, value)| {
            if name.starts_with('+') { format!("{name}={value}") } else { name }
        });
    super::attributes::edit(call, LimitedKind::Group, group.clone(), changes.collect()).await?;
    let enabled = settings.consume_enable.unwrap_or(true);
    if enabled == before.disabled {
        let switch = Change::SwitchGroup(SwitchGroup { group, enabled, version: 0 });
        admin!(call, admin.change, ChangeRequest { change: Some(switch) });
    }
    Ok(success())
}

/// Deletes a consumer group and its offsets in every broker group of the cluster.
pub(in crate::remoting) async fn delete(call: &mut Call) -> Outcome {
    admin!(
        call,
        admin.change,
        ChangeRequest { change: Some(Change::DeleteGroup(call.required("groupName")?)) }
    );
    Ok(success())
}

pub(in crate::remoting) async fn all_configs(call: &mut Call) -> Outcome {
    let groups = list(call).await?;
    let table: BTreeMap<_, _> = groups.iter().map(|it| (&it.group, group_config(it))).collect();
    Ok(json(
        &json!({ "subscriptionGroupTable": table, "forbiddenTable": {}, "dataVersion": data_version() }),
    ))
}

pub(in crate::remoting) async fn config(call: &mut Call) -> Outcome {
    let groups = list(call).await?;
    let found = groups.iter().find(|it| it.group == call.text("group"));
    Ok(json(&group_config(
        found.ok_or_else(|| {
            Rejection::new(SUBSCRIPTION_GROUP_NOT_EXIST, "no such consumer group")
        })?,
    )))
}

async fn list(call: &mut Call) -> Result<Vec<GroupConfig>, Rejection> {
    Ok(admin!(call, admin.list_groups, ListGroupsRequest {}).groups)
}

fn group_config(config: &GroupConfig) -> Value {
    json!({
        "groupName": config.group,
        "consumeEnable": !config.disabled,
        "consumeMessageOrderly": config.fifo,
        "retryMaxTimes": config.max_attempts.saturating_sub(1),
    })
}

pub(in crate::remoting) async fn progress(call: &mut Call) -> Outcome {
    let topic = call.frame.field("topic").map(remoting::topic).transpose()?;
    let topic = topic.map(|topic| topic.to_string()).unwrap_or_default();
    let request = GroupProgressRequest { group: call.required("consumerGroup")?, topic };
    Ok(success().with_body(consume_stats(progress_here(call, request).await?)))
}

/// The progress of every consumer group, topic by topic.
pub(in crate::remoting) async fn all_progress(call: &mut Call) -> Outcome {
    let (mut groups, mut lag) = (Vec::new(), 0);
    let listed = list(call).await?;
    call.set_timeout(ALL_PROGRESS_TIMEOUT);
    for GroupConfig { group, .. } in listed {
        if Instant::now() >= call.caller.deadline {
            return Err(Rejection::failed("too many consumer groups; use consumerProgress -g"));
        }
        let request = GroupProgressRequest { group: group.clone(), topic: String::new() };
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for queue in progress_here(call, request).await? {
            lag += queue.max_offset.saturating_sub(queue.committed_offset);
            topics.entry(queue.topic.clone()).or_default().push(queue);
        }
        let stats: Vec<String> = topics.into_values().map(consume_stats).collect();
        groups.push(format!("{{{}:[{}]}}", json!(group), stats.join(",")));
    }
    let address = json!(call.store_host(&call.broker_group().await?).to_string());
    Ok(success().with_body(format!(
        r#"{{"brokerAddr":{address},"consumeStatsList":[{}],"totalDiff":{lag}}}"#,
        groups.join(",")
    )))
}

/// The progress in the queues of the request's broker group.
async fn progress_here(
    call: &mut Call,
    request: GroupProgressRequest,
) -> Result<Vec<QueueProgress>, Rejection> {
    let mut queues = admin!(call, admin.group_progress, request).queues;
    let broker = call.broker_group().await?;
    queues.retain(|queue| queue.broker_name == broker.as_str());
    Ok(queues)
}

fn consume_stats(queues: Vec<QueueProgress>) -> String {
    offset_table(queues.into_iter().map(|queue| {
        let offsets = json!({
            "brokerOffset": queue.max_offset,
            "consumerOffset": queue.committed_offset,
            "pullOffset": queue.next_offset,
            "lastTimestamp": queue.last_consumed_ms,
        });
        (message_queue(&queue.topic, queue.broker_name, queue.queue_id), offsets)
    }))
}

/// Resets offsets. Running consumers learn of it from their next pull, broadcasting ones from the
/// leader.
pub(in crate::remoting) async fn reset(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    call.authorize("ResetOffset", [])?;
    let number =
        |name| call.optional::<i64>(name).map(|it| it.and_then(|it| u64::try_from(it).ok()));
    let queue_id = number("queueId")?.and_then(|id| id.try_into().ok());
    let to = match (number("offset")?.filter(|_| queue_id.is_some()), number("timestamp")?) {
        (Some(offset), _) => To::Offset(offset),
        (None, Some(time)) => To::TimeMs(time),
        (None, None) => To::End(true),
    };
    let request = ResetOffsetsRequest {
        group: call.required("group")?,
        topic: topic.to_string(),
        broker_name: call.broker_group().await?.to_string(),
        queue_id,
        to: Some(to),
    };
    let queues = admin!(call, admin.reset_offsets, request).queues.into_iter();
    let entries = queues.map(|it| {
        (message_queue(topic.as_str(), it.broker_name, it.queue_id), it.to_offset.into())
    });
    Ok(success().with_body(offset_table(entries)))
}

pub(in crate::remoting) async fn consumer_connections(call: &mut Call) -> Outcome {
    let group: ConsumerGroup = call.required("consumerGroup")?;
    call.authorize("GetConsumerConnections", [Permission::group(group.as_str(), Actions::GET)])?;
    let members = call
        .at(&call.any_broker_group().await?, Operation::Consumers(group.to_string()))
        .await?
        .clients;
    let consumers = || members.iter().flat_map(|client| &client.consumers);
    let offline =
        || Rejection::new(CONSUMER_NOT_ONLINE, format!("the consumer group[{group}] not online"));
    let first = consumers().next().ok_or_else(offline)?;
    let mut subscriptions: Vec<_> =
        consumers().flat_map(|consumer| &consumer.subscriptions).collect();
    subscriptions.sort_by_key(|to| to.version);
    let subscriptions = subscriptions.into_iter().map(|to| {
        let (topic, filter) =
            (remoting::topic_name(&to.topic), to.filter.clone().unwrap_or_default());
        let is_sql = filter.r#type() == FilterType::Sql;
        let tags =
            filter.expression.split("||").map(str::trim).filter(|tag| !is_sql && *tag != "*");
        let data = json!({
            "topic": topic,
            "subString": filter.expression,
            "tagsSet": tags.collect::<Vec<_>>(),
            "subVersion": to.version,
            "expressionType": if is_sql { "SQL92" } else { "TAG" },
        });
        (topic, data)
    });
    Ok(json(&json!({
        "connectionSet": connections(&members),
        "subscriptionTable": subscriptions.collect::<BTreeMap<_, _>>(),
        "consumeType": first.consume_type,
        "messageModel": first.message_model.to_uppercase(),
        "consumeFromWhere": first.consume_from_where,
    })))
}

pub(in crate::remoting) async fn producer_connections(call: &mut Call) -> Outcome {
    call.authorize("GetProducerConnections", [Permission::cluster(Actions::GET)])?;
    let group: String = call.required("producerGroup")?;
    let found = call
        .at(&call.any_broker_group().await?, Operation::Producers(group.clone()))
        .await?
        .clients;
    if found.is_empty() {
        return Err(Rejection::failed(format!("the producer group[{group}] not exist")));
    }
    Ok(json(&json!({ "connectionSet": connections(&found) })))
}

/// One entry per client, although it may be connected to several nodes.
fn connections(clients: &[Client]) -> Vec<Value> {
    let by_id: BTreeMap<_, _> = clients.iter().map(|client| (&client.client_id, client)).collect();
    let connection = |it: &Client| json!({ "clientId": it.client_id, "clientAddr": it.address, "language": it.language, "version": it.version });
    by_id.into_values().map(connection).collect()
}

/// Relays the request to a member of the group, and returns its response.
pub(in crate::remoting) async fn running_info(call: &mut Call) -> Outcome {
    let (group, client_id): (ConsumerGroup, String) =
        (call.required("consumerGroup")?, call.required("clientId")?);
    call.authorize("GetConsumerRunningInfo", [Permission::group(group.as_str(), Actions::GET)])?;
    call.set_timeout(RUNNING_INFO_TIMEOUT);
    let names = ["consumerGroup", "clientId", "jstackEnable"].into_iter();
    let fields = names
        .filter_map(|name| Some((name.to_owned(), call.frame.field(name)?.to_owned())))
        .collect();
    let request = classic::Frame { code: call.frame.code, fields, ..Default::default() };
    relay_to_member(call, &group, client_id, request).await
}

/// Relays a request to a member of a consumer group, and returns its response.
pub(super) async fn relay_to_member(
    call: &Call,
    group: &ConsumerGroup,
    client_id: String,
    request: classic::Frame,
) -> Outcome {
    let request = Some(request);
    let relay = Relay { client_id: client_id.clone(), group: group.to_string(), request };
    let response = call.at(&call.any_broker_group().await?, Operation::Relay(relay)).await?.frame;
    let offline = || Rejection::failed(format!("The Consumer <{group}> <{client_id}> not online"));
    let classic::Frame { code, remark, body, .. } = response.ok_or_else(offline)?;
    Ok(Frame { remark, body, ..Frame::new(code) })
}
