//! Rebalance on the server, for push consumers with `clientRebalance` off. They always pop.

use std::collections::BTreeSet;

use proto::{
    BrokerName, ConsumerGroup,
    acl::Actions,
    classic::request::Operation,
    remoting::{self, json::constant},
    users::Permission,
};
use serde::Deserialize;
use serde_json::json;

use super::members::MESSAGE_MODELS;
use crate::{
    remoting::call::{Call, Outcome, json, on_topic, success},
    status::remoting::{CONSUMER_NOT_ONLINE, NO_PERMISSION, Rejection},
};

/// The queue id that means all queues of a broker.
const ALL_QUEUES: i32 = -1;
/// The constants of RocketMQ's `MessageRequestMode`.
const MODES: [&str; 2] = ["PULL", "POP"];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    topic: String,
    consumer_group: String,
    #[serde(default)]
    client_id: String,
    #[serde(default)]
    message_model: String,
    #[serde(default)]
    mode: String,
}

/// Every member pops from every broker group. Clients cannot pop a retry topic: its queues, one in
/// each broker group, are divided among the members, which pull them.
pub(in crate::remoting) async fn query(call: &mut Call) -> Outcome {
    call.authorize("QueryAssignment", [])?;
    let request: Request = call.body()?;
    let (group, topic): (ConsumerGroup, _) =
        (request.consumer_group.parse()?, remoting::topic(&request.topic)?);
    let permissions =
        [Permission::group(group.as_str(), Actions::SUB), on_topic(&topic, Actions::SUB)];
    call.authorize("QueryAssignment", permissions)?;
    if constant(&request.message_model, &MESSAGE_MODELS) == Some("BROADCASTING") {
        return Err(Rejection::invalid(
            "broadcasting consumers cannot pop; set clientRebalance=true",
        ));
    }
    let (brokers, queue_id, mode) = if remoting::retrying_group(&topic).is_some() {
        (retry_share(call, &group, &request.client_id).await?, 0, "PULL")
    } else {
        let route = call.server.leaders.find_topic(&call.caller, &topic).await?;
        (route.placement.iter().map(|(broker, _)| broker.clone()).collect(), ALL_QUEUES, "POP")
    };
    let assignment = |broker: &BrokerName| {
        let queue =
            json!({ "topic": request.topic, "brokerName": broker.as_str(), "queueId": queue_id });
        json!({ "messageQueue": queue, "mode": mode })
    };
    let assignments: Vec<_> =
        brokers.iter().filter(|it| call.server.leaders.is_available(it)).map(assignment).collect();
    Ok(json(&json!({ "messageQueueAssignments": assignments })))
}

async fn retry_share(
    call: &Call,
    group: &ConsumerGroup,
    client_id: &str,
) -> Result<Vec<BrokerName>, Rejection> {
    let consumers = Operation::Consumers(group.to_string());
    let members = call.at(&call.any_broker_group().await?, consumers).await?.clients;
    let ids: BTreeSet<String> = members.into_iter().map(|client| client.client_id).collect();
    let index = ids.iter().position(|id| id == client_id).ok_or_else(|| {
        Rejection::new(CONSUMER_NOT_ONLINE, format!("the client is not a member of {group} yet"))
    })?;
    let mut brokers = call.server.leaders.groups(&call.caller).await?;
    brokers.sort();
    Ok(brokers.into_iter().skip(index).step_by(ids.len()).collect())
}

/// `setConsumeMode`. The mode is always `POP`, so nothing is stored.
pub(in crate::remoting) async fn set_mode(call: &mut Call) -> Outcome {
    call.authorize("SetMessageRequestMode", [])?;
    let request: Request = call.body()?;
    let topic = remoting::topic(&request.topic)?;
    if remoting::retrying_group(&topic).is_some() {
        return Err(Rejection::new(NO_PERMISSION, "a retry topic is always pulled"));
    }
    if constant(&request.mode, &MODES) != Some("POP") {
        return Err(Rejection::invalid(
            "consumers with clientRebalance=false always pop; set clientRebalance=true to pull",
        ));
    }
    call.server.leaders.find_topic(&call.caller, &topic).await?;
    Ok(success())
}
