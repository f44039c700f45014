//! Creates, changes and deletes topics. Tools send these requests to each broker group.

use std::collections::BTreeMap;

use gateway_core::status::{Refusal, remoting::Rejection};
use proto::{
    Topic,
    acl::Actions,
    admin::{
        AlterSpecRequest, ChangeRequest, ListQueueConfigsRequest, ListSpecsRequest,
        PreviewDeletionRequest, QueueConfig, RetireTopic, TopicHost, TopicOptions, TopicSpec,
        UpdateTopicRequest, change_request::Change, message_count::Kind,
    },
    name::owning_group,
    queues::{self, can_read, can_write},
    remoting::{
        self,
        routes::{READ, TEMPLATE_TOPIC, WRITE},
    },
    spec::{attribute_changes, validate_topic},
    topic_attributes::{self, MIXED},
};
use serde::Deserialize;

use super::{ADMIN_TIMEOUT, admin, alter_all, attributes, deletion_list};
use crate::call::{Call, Outcome, on_topic, success};

/// The queues of a `TopicConfig` that names none.
const DEFAULT_QUEUES: u32 = 16;
const DELETE_LIST: &str = "DeleteTopicList";

/// RocketMQ's `TopicConfig`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TopicConfig {
    topic_name: String,
    read_queue_nums: Option<u32>,
    write_queue_nums: Option<u32>,
    perm: Option<u32>,
    topic_filter_type: Option<String>,
    topic_sys_flag: Option<u32>,
    order: Option<bool>,
    attributes: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TopicList {
    topic_config_list: Vec<TopicConfig>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Deletions {
    #[serde(default)]
    topic_list: Vec<String>,
}

pub(crate) async fn put(call: &mut Call) -> Outcome {
    let change = from_header(call).await?;
    write(call, Vec::from_iter(change)).await?;
    Ok(success())
}

/// Nothing is changed if one of the topics has a setting that cannot be honoured.
pub(crate) async fn put_list(call: &mut Call) -> Outcome {
    call.authorize("UpdateAndCreateTopicList", [])?;
    let mut updates = Vec::new();
    for mut config in call.body::<TopicList>()?.topic_config_list {
        config.read_queue_nums.get_or_insert(DEFAULT_QUEUES);
        let changes = attributes::changes(config.attributes.take()).join(",");
        updates.extend(validate(call, config, &changes).await?);
    }
    write(call, updates).await?;
    Ok(success())
}

/// The change in the header of a request; `None` if there is nothing to do.
pub(super) async fn from_header(call: &mut Call) -> Result<Option<TopicSpec>, Rejection> {
    call.authorize("UpdateAndCreateTopic", [])?;
    let config = TopicConfig {
        topic_name: call.text("topic").to_owned(),
        read_queue_nums: call.optional("readQueueNums")?,
        write_queue_nums: Some(call.required("writeQueueNums")?),
        perm: Some(call.required("perm")?),
        topic_filter_type: call.optional("topicFilterType")?,
        topic_sys_flag: call.optional("topicSysFlag")?,
        order: call.optional("order")?,
        attributes: None,
    };
    let changes = call.text("attributes").to_owned();
    validate(call, config, &changes).await
}

async fn validate(
    call: &mut Call,
    config: TopicConfig,
    changes: &str,
) -> Result<Option<TopicSpec>, Rejection> {
    let topic = remoting::topic(&config.topic_name)?;
    let permission = on_topic(&topic, Actions::CREATE.or(Actions::UPDATE));
    call.authorize("UpdateAndCreateTopic", [permission])?;
    let refuse = |why: String| Rejection::invalid(format!("topic {topic}: {why}"));
    let changes = topic_attributes::parse(changes).map_err(|error| refuse(error.to_string()))?;
    let write = config.write_queue_nums.unwrap_or(DEFAULT_QUEUES);
    let bits = config.perm.unwrap_or(READ | WRITE);
    if bits & !(READ | WRITE) != 0 {
        return Err(refuse(format!(
            "perm {bits} is not supported; 2 is write, 4 is read, 6 is both"
        )));
    }
    if topic.as_str() == TEMPLATE_TOPIC {
        return Err(refuse("set auto_create_topics and auto_create_queues instead".to_owned()));
    }
    if topic.as_str().starts_with("%LMQ%") {
        return Err(refuse("light message queues (LMQ) are not supported".to_owned()));
    }
    if remoting::retrying_group(&topic).is_some() {
        let is_unchanged = (config.read_queue_nums.unwrap_or(1), write, bits)
            == (1, 1, READ | WRITE)
            && changes.retention_ms.is_none();
        let why = "a retry topic always has one queue, both permissions and no attributes";
        return if is_unchanged { Ok(None) } else { Err(refuse(why.to_owned())) };
    }
    let options = TopicOptions {
        multi_tag: match config.topic_filter_type.as_deref() {
            None | Some("" | "SINGLE_TAG") => Some(false),
            Some("MULTI_TAG") => Some(true),
            Some(other) => return Err(refuse(format!("unknown topicFilterType {other}"))),
        },
        // Tools send `false` also if their user has not named it, and `updateTopicPerm` always does.
        order: config.order.filter(|is_ordered| *is_ordered),
        sys_flag: Some(config.topic_sys_flag.unwrap_or_default()),
        ..Default::default()
    };

    let route = call.server.leaders.view().topic(&topic);
    let broker = call.broker_group().await?;
    let is_closed = route.is_some_and(|route| route.placement.contains(&(broker.clone(), 0)));
    if is_closed && write > 0 {
        check_not_moved(call, topic.as_str(), broker.as_str()).await?;
    }

    // A new topic without a message type accepts all.
    let accepts = match changes.types {
        Some(types) => types,
        None => match call.server.leaders.find_topic(&call.caller, &topic).await {
            Err(Refusal::TopicNotFound(_)) => MIXED.to_vec(),
            known => known?.accepts.clone(),
        },
    };
    let host = TopicHost {
        broker_name: broker.to_string(),
        read_queues: config.read_queue_nums,
        write_queues: Some(write),
        permission: Some(queues::permission(bits & READ != 0, bits & WRITE != 0).into()),
        options: Some(options),
    };
    let change = TopicSpec {
        topic: topic.to_string(),
        accepts: accepts.into_iter().map(Into::into).collect(),
        retention_ms: changes.retention_ms,
        attributes: attribute_changes(&changes.lite).map_err(Rejection::invalid)?,
        hosts: vec![host],
        ..Default::default()
    };
    validate_topic(&change).map_err(Rejection::invalid)?;
    Ok(Some(change))
}

/// `updateTopic -c` reaches every broker group, and Apache's tools cannot show a warning.
async fn check_not_moved(call: &mut Call, topic: &str, broker: &str) -> Result<(), Rejection> {
    let hosts = queue_configs(call, topic).await?;
    if hosts.iter().any(|host| host.broker_name == broker && has_moved_away(host)) {
        return Err(Rejection::invalid(format!(
            "topic {topic} was moved away from {broker}, and reopening it there can reorder its messages. Name its current broker with -b, or reopen it with RaftMQ's mqadmin"
        )));
    }
    Ok(())
}

/// Whether `reassignTopic` has closed the topic on this broker group.
pub(super) fn has_moved_away(host: &QueueConfig) -> bool {
    let placement = host.keys.as_ref().and_then(|keys| keys.placement.as_ref());
    let mut former = placement.into_iter().flat_map(|placement| &placement.former);
    former.any(|queues| queues.broker_name == host.broker_name)
}

pub(super) async fn write(call: &mut Call, changes: Vec<TopicSpec>) -> Result<(), Rejection> {
    let request = |change| AlterSpecRequest { topic: Some(change), ..Default::default() };
    alter_all(call, changes.into_iter().map(request).collect()).await
}

/// Deletes a topic with its messages on this broker group. Other groups keep theirs.
pub(crate) async fn delete(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    delete_here(call, &topic).await?;
    Ok(success())
}

/// Deletes several topics, each as [`delete`] does.
pub(crate) async fn delete_list(call: &mut Call) -> Outcome {
    call.authorize(DELETE_LIST, [])?;
    let request: Deletions = call.body()?;
    let topics = deletion_list::parse("topicList", &request.topic_list, remoting::topic)?;
    call.authorize(DELETE_LIST, topics.iter().map(|topic| on_topic(topic, Actions::DELETE)))?;

    for (deleted, topic) in topics.iter().enumerate() {
        call.set_timeout(ADMIN_TIMEOUT);
        let outcome = delete_here(call, topic).await;
        outcome.map_err(|why| deletion_list::stopped_at(topic, deleted, why))?;
    }
    Ok(success())
}

async fn delete_here(call: &mut Call, topic: &Topic) -> Result<(), Rejection> {
    call.authorize("DeleteTopic", [on_topic(topic, Actions::DELETE)])?;
    check_dead_letters(call, topic).await?;

    let broker = call.broker_group().await?;
    let hosts = queue_configs(call, topic.as_str()).await?;
    let (here, others): (Vec<_>, Vec<_>) =
        hosts.into_iter().partition(|host| host.broker_name == broker.as_str());
    let change = if others.is_empty() {
        Change::DeleteTopic(topic.to_string())
    } else {
        let is_writable =
            |config: &QueueConfig| config.write_queues > 0 && can_write(config.allowed());
        if here.iter().any(is_writable) && !others.iter().any(is_writable) {
            make_read_only(call, &[others, here].concat()).await?;
        }
        let topic = topic.to_string();
        let broker_name = broker.to_string();
        Change::RetireTopic(RetireTopic { topic, broker_name, force: true })
    };
    admin!(call, admin.change, ChangeRequest { change: Some(change) });
    Ok(())
}

/// Apache's tools delete a consumer group's dead-letter topic in passing, just after the consumer
/// group, which a running consumer may have created again. Otherwise the operator has named that
/// topic.
async fn check_dead_letters(call: &mut Call, topic: &Topic) -> Result<(), Rejection> {
    let Some(group) = owning_group(topic.as_str()).filter(|_| topic.is_dead_letters()) else {
        return Ok(());
    };

    let preview =
        PreviewDeletionRequest { group: group.to_owned(), skip_queues: true, ..Default::default() };
    let mut counts = admin!(call, admin.preview_deletion, preview).counts;
    counts.retain(|item| item.kind() == Kind::DeadLetters);
    let pending: u64 = counts.iter().map(|item| item.count).sum();
    if pending == 0 {
        return Ok(());
    }

    let is_in_passing = group.parse().is_ok_and(|group| call.connection.has_just_deleted(&group));
    let list = ListSpecsRequest { group: group.to_owned(), ..Default::default() };
    if is_in_passing || admin!(call, admin.list_specs, list).groups.is_empty() {
        return Err(Rejection::invalid(format!(
            "{topic} stays, because it has {pending} dead letters of the deleted consumer group {group}. With RaftMQ's mqadmin, save them with exportMessages -g {group}, or give them up with discardDeadLetters -g {group}"
        )));
    }
    Ok(())
}

/// A topic cannot lose its last writable broker group, unless it is read-only everywhere.
async fn make_read_only(call: &mut Call, hosts: &[QueueConfig]) -> Result<(), Rejection> {
    for host in hosts {
        let mut request = update_of(host);
        request.write_queues = Some(host.last_write_queues.max(1));
        request.permission = Some(queues::permission(can_read(host.allowed()), false).into());
        admin!(call, admin.update_topic, request);
    }
    Ok(())
}

/// A request that changes nothing yet of a topic on one broker group.
pub(super) fn update_of(host: &QueueConfig) -> UpdateTopicRequest {
    UpdateTopicRequest {
        topic: host.topic.clone(),
        broker_names: vec![host.broker_name.clone()],
        ..Default::default()
    }
}

/// The settings of one topic, or of all if `topic` is empty, on each broker group.
pub(super) async fn queue_configs(
    call: &mut Call,
    topic: &str,
) -> Result<Vec<QueueConfig>, Rejection> {
    let request = ListQueueConfigsRequest { topic: topic.to_owned(), ..Default::default() };
    Ok(admin!(call, admin.list_queue_configs, request).queues)
}

/// Tools delete a topic's route from NameServers, which follow the brokers by themselves.
pub(crate) fn delete_route(call: &mut Call) -> Outcome {
    call.authorize("DeleteInNameServer", [])?;
    Ok(success())
}
