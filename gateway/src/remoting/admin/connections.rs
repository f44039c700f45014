//! Connected producers and consumers.

use std::{collections::BTreeMap, time::Duration};

use proto::{
    ConsumerGroup,
    acl::Actions,
    classic::{self, Client, Relay, request::Operation},
    remoting::{self, Frame},
    users::Permission,
    v2::FilterType,
};
use serde_json::{Value, json};

use crate::{
    remoting::call::{Call, Outcome, json},
    status::remoting::{CONSUMER_NOT_ONLINE, Rejection},
};

/// A client may dump all its threads for its response.
const RUNNING_INFO_TIMEOUT: Duration = Duration::from_secs(10);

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

pub(in crate::remoting) async fn all_producers(call: &mut Call) -> Outcome {
    Err(Rejection::unsupported(call.frame.code))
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
