//! Heartbeats, deregistration, and the members of a consumer group.

use std::collections::BTreeSet;

use proto::{
    ConsumerGroup, Filter,
    acl::Actions,
    classic::{Consumer, Subscription, request::Operation},
    remoting,
    users::Permission,
    v2::{FilterExpression, FilterType},
};
use serde::Deserialize;
use serde_json::json;

use crate::{
    remoting::call::{Call, Outcome, json, success},
    status::{
        Refusal,
        remoting::{CONSUMER_NOT_ONLINE, Rejection},
    },
};

/// The Go client writes null for empty collections.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Heartbeat {
    #[serde(rename = "clientID")]
    client_id: String,
    producer_data_set: Option<Vec<GroupData>>,
    consumer_data_set: Option<Vec<GroupData>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GroupData {
    group_name: String,
    consume_type: Option<String>,
    message_model: Option<String>,
    consume_from_where: Option<String>,
    subscription_data_set: Option<Vec<SubscriptionData>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SubscriptionData {
    topic: String,
    sub_string: Option<String>,
    expression_type: Option<String>,
    #[serde(default)]
    sub_version: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SubscriptionCheck {
    subscription_data: SubscriptionData,
}

pub(super) fn filter(expression_type: &str, expression: &str) -> FilterExpression {
    let (kind, expression) = match (expression_type, expression.trim()) {
        ("SQL92", _) => (FilterType::Sql, expression),
        (_, "") => (FilterType::Tag, "*"),
        _ => (FilterType::Tag, expression),
    };
    FilterExpression { r#type: kind.into(), expression: expression.to_owned() }
}

impl From<SubscriptionData> for Subscription {
    fn from(data: SubscriptionData) -> Self {
        let (kind, text) =
            (data.expression_type.unwrap_or_default(), data.sub_string.unwrap_or_default());
        let topic = remoting::topic(&data.topic).map_or(data.topic, |topic| topic.to_string());
        Self { topic, filter: Some(filter(&kind, &text)), version: data.sub_version }
    }
}

impl From<GroupData> for Consumer {
    fn from(data: GroupData) -> Self {
        let mut subscriptions: Vec<Subscription> =
            data.subscription_data_set.into_iter().flatten().map(Into::into).collect();
        subscriptions.sort_by(|a, b| a.topic.cmp(&b.topic));
        Self {
            group: data.group_name,
            consume_type: data.consume_type.unwrap_or_default(),
            message_model: data.message_model.unwrap_or_default(),
            consume_from_where: data.consume_from_where.unwrap_or_default(),
            subscriptions,
        }
    }
}

/// Responds once the leader has the heartbeat, since the client asks for the group's members next.
pub(in crate::remoting) async fn heartbeat(call: &mut Call) -> Outcome {
    let Heartbeat { client_id, producer_data_set, consumer_data_set } = call.body()?;
    let mut consumers: Vec<Consumer> =
        consumer_data_set.into_iter().flatten().map(Into::into).collect();
    call.authorize(
        "Heartbeat",
        consumers.iter().map(|it| Permission::group(&it.group, Actions::SUB)),
    )?;
    proto::ClientId::check(&client_id)?;
    // Sets arrive in any order; sort them so that a reordering is not a change.
    consumers.sort_by(|a, b| a.group.cmp(&b.group));
    let producers: BTreeSet<_> =
        producer_data_set.into_iter().flatten().map(|it| it.group_name).collect();
    call.server.clients.update((&call.connection, &call.caller, &call.frame), true, |client| {
        client.reply_address = call.own_client_id(&client_id);
        client.client_id = client_id;
        client.producer_groups = producers.into_iter().collect();
        client.consumers = consumers;
    })?;
    announced(call).await
}

pub(in crate::remoting) async fn unregister(call: &mut Call) -> Outcome {
    // It changes only the registration of its own connection.
    call.authorize("UnregisterClient", [])?;
    call.earlier_changes().await;
    if call.server.clients.client_id(call.connection.id).is_none() {
        return Ok(success());
    }
    call.server.clients.update((&call.connection, &call.caller, &call.frame), false, |client| {
        client.producer_groups.retain(|group| group != call.text("producerGroup"));
        client.consumers.retain(|consumer| consumer.group != call.text("consumerGroup"));
    })?;
    announced(call).await
}

async fn announced(call: &Call) -> Outcome {
    let leaders = &call.server.leaders;
    let groups =
        leaders.own_group().map_or_else(|| leaders.view().groups(), |own| vec![own.clone()]);
    call.server.clients.await_announced(&groups).await;
    Ok(success())
}

pub(in crate::remoting) async fn consumer_ids(call: &mut Call) -> Outcome {
    let group: ConsumerGroup = call.required("consumerGroup")?;
    call.authorize(
        "GetConsumerList",
        [Permission::group(group.as_str(), Actions::SUB.or(Actions::GET))],
    )?;
    let broker = call.any_broker_group().await?;
    let members = call.at(&broker, Operation::Consumers(group.to_string())).await?.clients;
    let ids: BTreeSet<String> = members.into_iter().map(|client| client.client_id).collect();
    if ids.is_empty() {
        // With an empty list, a member whose heartbeat is still to come would drop its queues.
        return Err(Rejection::new(
            CONSUMER_NOT_ONLINE,
            format!("consumer group {group} has no members"),
        ));
    }
    Ok(json(&json!({ "consumerIdList": ids })))
}

pub(in crate::remoting) fn check_subscription(call: &mut Call) -> Outcome {
    call.authorize("CheckClientConfig", [])?;
    let subscription = Subscription::from(call.body::<SubscriptionCheck>()?.subscription_data);
    Filter::from_expression(subscription.filter.as_ref()).map_err(Refusal::from)?;
    Ok(success())
}
