//! Heartbeats, deregistration, and the members of a consumer group.

use std::collections::BTreeSet;

use gateway_core::status::{Refusal, remoting::Rejection};
use proto::{
    ConsumerGroup, Filter,
    acl::Actions,
    classic::{Consumer, Subscription, request::Operation},
    clock::wall_now,
    remoting::{self, json::constant},
    users::Permission,
    v2::{FilterExpression, FilterType},
};
use serde::Deserialize;
use serde_json::json;

use super::future_topics;
use crate::{
    call::{Call, Outcome, json, success},
    clients::membership,
    lost_pulls::{consumer::has_retaken_topics, recovery},
};

/// The constants of RocketMQ's enums, in order: the C++ client sends their ordinals.
const CONSUME_TYPES: [&str; 3] = ["CONSUME_ACTIVELY", "CONSUME_PASSIVELY", "CONSUME_POP"];
pub(super) const MESSAGE_MODELS: [&str; 3] = ["BROADCASTING", "CLUSTERING", "LITE_SELECTIVE"];
const CONSUME_FROM: [&str; 6] = [
    "CONSUME_FROM_LAST_OFFSET",
    "CONSUME_FROM_LAST_OFFSET_AND_FROM_MIN_WHEN_BOOT_FIRST",
    "CONSUME_FROM_MIN_OFFSET",
    "CONSUME_FROM_MAX_OFFSET",
    "CONSUME_FROM_FIRST_OFFSET",
    "CONSUME_FROM_TIMESTAMP",
];
/// Stands for an unknown `expressionType`. Leaders refuse such a filter.
const UNKNOWN_FILTER_TYPE: i32 = -1;
/// The only member in a list that makes a consumer drop its queues. Java ignores an empty list.
const PLACEHOLDER_MEMBER: &str = "0.0.0.0@forced-rebalance";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Heartbeat {
    #[serde(rename = "clientID")]
    client_id: Option<String>,
    producer_data_set: Vec<GroupData>,
    consumer_data_set: Vec<GroupData>,
    /// Heartbeat V2: the subscriptions are left out, since they have not changed.
    without_sub: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct GroupData {
    group_name: String,
    consume_type: String,
    message_model: String,
    consume_from_where: String,
    subscription_data_set: Vec<SubscriptionData>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SubscriptionData {
    topic: String,
    sub_string: String,
    expression_type: String,
    sub_version: Option<i64>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SubscriptionCheck {
    subscription_data: SubscriptionData,
}

fn filter_type(expression_type: &str) -> Option<FilterType> {
    match expression_type {
        "" | "TAG" => Some(FilterType::Tag),
        "SQL92" => Some(FilterType::Sql),
        _ => None,
    }
}

pub(super) fn check_expression_type(name: &str) -> Result<(), Rejection> {
    filter_type(name).map(drop).ok_or_else(|| {
        let remark = format!("the expression type {name:?} is not supported; use TAG or SQL92");
        Rejection::invalid_subscription(remark)
    })
}

pub(super) fn filter(expression_type: &str, expression: &str) -> FilterExpression {
    let (kind, expression) = match (filter_type(expression_type), expression.trim()) {
        (Some(FilterType::Tag), "") => (Some(FilterType::Tag), "*"),
        other => other,
    };
    let kind = kind.map_or(UNKNOWN_FILTER_TYPE, Into::into);
    FilterExpression { r#type: kind, expression: expression.to_owned() }
}

impl From<SubscriptionData> for Subscription {
    fn from(data: SubscriptionData) -> Self {
        Self {
            filter: Some(filter(&data.expression_type, &data.sub_string)),
            topic: remoting::topic(&data.topic).map_or(data.topic, |topic| topic.to_string()),
            // A version is the time of a change.
            version: data.sub_version.unwrap_or_else(|| wall_now().0.cast_signed()),
        }
    }
}

impl From<GroupData> for Consumer {
    fn from(data: GroupData) -> Self {
        let mut subscriptions: Vec<Subscription> =
            data.subscription_data_set.into_iter().map(Into::into).collect();
        subscriptions.sort_by(|a, b| a.topic.cmp(&b.topic));
        let name = |text: &str, constants| constant(text, constants).unwrap_or_default().to_owned();
        Self {
            group: data.group_name,
            consume_type: name(&data.consume_type, &CONSUME_TYPES),
            message_model: name(&data.message_model, &MESSAGE_MODELS),
            consume_from_where: name(&data.consume_from_where, &CONSUME_FROM),
            subscriptions,
        }
    }
}

/// Responds once the leader has the heartbeat, since the client asks for the group's members next.
pub(crate) async fn heartbeat(call: &mut Call) -> Outcome {
    register(call)?;
    future_topics::create_subscribed(call).await;
    let response = announced(call).await?;
    if call.server.clients.is_refused(call.connection.id) {
        return Err(Rejection::busy("too many clients at a leader: limits.clients reached"));
    }

    // A client with heartbeat V2 then sends its subscriptions each time, which a new connection needs.
    Ok(response.with("IS_SUB_CHANGE", true).with("IS_SUPPORT_HEART_BEAT_V2", false))
}

fn register(call: &mut Call) -> Result<(), Rejection> {
    let Heartbeat { client_id, producer_data_set, consumer_data_set, without_sub } = call.body()?;
    let mut consumers: Vec<Consumer> = consumer_data_set.into_iter().map(Into::into).collect();
    call.authorize("Heartbeat", consumers.iter().flat_map(membership))?;
    let client_id = client_id.unwrap_or_else(|| call.connection.peer.to_string());
    proto::ClientId::check(&client_id)?;
    // Sets arrive in any order; sort them so that a reordering is not a change.
    consumers.sort_by(|a, b| a.group.cmp(&b.group));
    let producers: BTreeSet<_> =
        producer_data_set.into_iter().map(|producer| producer.group_name).collect();
    call.server.clients.update(&call.connection, &call.caller, &call.frame, true, |client| {
        client.reply_address = call.own_client_id(&client_id);
        call.connection.identity.note_heartbeat(&client.reply_address, &consumers);
        client.client_id = client_id;
        client.producer_groups = producers.into_iter().collect();
        for before in std::mem::replace(&mut client.consumers, consumers) {
            if without_sub
                && let Ok(at) =
                    client.consumers.binary_search_by(|consumer| consumer.group.cmp(&before.group))
            {
                client.consumers[at].subscriptions = before.subscriptions;
            }
        }
    })
}

pub(crate) async fn unregister(call: &mut Call) -> Outcome {
    // It changes only the registration of its own connection.
    call.authorize("UnregisterClient", [])?;
    call.earlier_changes().await;
    if call.server.clients.client_id(call.connection.id).is_none() {
        return Ok(success());
    }
    call.server.clients.update(&call.connection, &call.caller, &call.frame, false, |client| {
        client.producer_groups.retain(|group| group != call.text("producerGroup"));
        client.consumers.retain(|consumer| consumer.group != call.text("consumerGroup"));
    })?;
    announced(call).await
}

async fn announced(call: &Call) -> Outcome {
    let leaders = &call.server.leaders;
    let mut groups =
        leaders.own_group().map_or_else(|| leaders.view().groups(), |own| vec![own.clone()]);
    groups.retain(|group| leaders.is_available(group));
    call.server.clients.await_announced(&groups).await;
    Ok(success())
}

pub(crate) async fn consumer_ids(call: &mut Call) -> Outcome {
    let group: ConsumerGroup = call.required("consumerGroup")?;
    call.authorize(
        "GetConsumerList",
        [Permission::group(group.as_str(), Actions::SUB.or(Actions::GET))],
    )?;
    recovery::start_after_member_request(call, &group);

    // Even a consumer that is omitted waits for the leader, which must store its last commits.
    let broker = call.any_broker_group().await?;
    let members = call.at(&broker, Operation::Consumers(group.to_string())).await?.clients;
    let topics = call.server.clients.subscription_count(call.connection.id);
    if !has_retaken_topics(&call.server, &call.connection, &group)
        && call.connection.lost_pull_checks.admit_omission(&group, topics)
    {
        return Ok(json(&json!({ "consumerIdList": [PLACEHOLDER_MEMBER] })));
    }

    let ids: BTreeSet<String> = members.into_iter().map(|client| client.client_id).collect();
    if ids.is_empty() {
        recovery::start_without_members(call, &group);
        // With an empty list, a member whose heartbeat is still to come would drop its queues.
        return Err(Rejection::consumer_offline(format!("consumer group {group} has no members")));
    }
    Ok(json(&json!({ "consumerIdList": ids })))
}

pub(crate) fn check_subscription(call: &mut Call) -> Outcome {
    call.authorize("CheckClientConfig", [])?;
    let data = call.body::<SubscriptionCheck>()?.subscription_data;
    check_expression_type(&data.expression_type)?;
    let subscription = Subscription::from(data);
    Filter::from_expression(subscription.filter.as_ref()).map_err(Refusal::from)?;
    Ok(success())
}
