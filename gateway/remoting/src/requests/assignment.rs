//! Rebalance on the server, for push consumers with `clientRebalance` off.

use std::collections::BTreeSet;

use gateway_core::status::remoting::Rejection;
use proto::{
    ConsumerGroup, Topic,
    acl::Actions,
    classic::request::Operation,
    remoting::{self, json::constant},
    users::Permission,
};
use serde::Deserialize;
use serde_json::json;

use super::{members::MESSAGE_MODELS, routes::readable_queues};
use crate::call::{Call, Outcome, json, on_topic};

/// The queue id that means all queues of a broker.
const ALL_QUEUES: i64 = -1;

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
    strategy_name: String,
}

/// Members that pull divide the queues among them. Those that pop read all queues.
pub(crate) async fn query(call: &mut Call) -> Outcome {
    call.authorize("QueryAssignment", [])?;
    let request: Request = call.body()?;
    let group: ConsumerGroup = request.consumer_group.parse()?;
    let topic: Topic = remoting::topic(&request.topic)?;
    let permissions =
        [Permission::group(group.as_str(), Actions::SUB), on_topic(&topic, Actions::SUB)];
    call.authorize("QueryAssignment", permissions)?;
    let leaders = &call.server.leaders;
    let broker = call.any_broker_group().await?;
    let broadcasts = constant(&request.message_model, &MESSAGE_MODELS) == Some("BROADCASTING");
    let pops = !broadcasts
        && remoting::retrying_group(&topic).is_none()
        && leaders.is_pop_mode(call.caller.deadline, &broker, &group, &topic).await?;
    let queues = if pops {
        let route = leaders.find_topic(&call.caller, &topic).await?;
        let hosts = route.placement.iter().filter(|(host, _)| leaders.is_available(host));
        hosts.map(|(host, _)| (host.to_string(), ALL_QUEUES)).collect()
    } else if broadcasts {
        readable_queues(call, &topic).await?
    } else {
        let members = call.at(&broker, Operation::Consumers(group.to_string())).await?.clients;
        let ids: BTreeSet<String> = members.into_iter().map(|client| client.client_id).collect();
        let index = ids.iter().position(|id| *id == request.client_id).ok_or_else(|| {
            Rejection::consumer_offline(format!("the client is not a member of {group} yet"))
        })?;
        allocate(&request.strategy_name, readable_queues(call, &topic).await?, index, ids.len())?
    };
    let assignment = |(broker, id): (String, i64)| {
        let queue = json!({ "topic": request.topic, "brokerName": broker, "queueId": id });
        json!({ "messageQueue": queue, "mode": if pops { "POP" } else { "PULL" } })
    };
    let assignments: Vec<_> = queues.into_iter().map(assignment).collect();
    Ok(json(&json!({ "messageQueueAssignments": assignments })))
}

/// The share of the member at `index`. It must equal the one that a client computes, because other
/// members of the group may rebalance by themselves.
fn allocate<T>(
    strategy: &str,
    queues: Vec<T>,
    index: usize,
    members: usize,
) -> Result<Vec<T>, Rejection> {
    let each = queues.len() / members;
    let extra = queues.len() % members;
    match strategy {
        "" | "AVG" => {
            let start = index * each + index.min(extra);
            let count = each + usize::from(index < extra);
            Ok(queues.into_iter().skip(start).take(count).collect())
        }
        "AVG_BY_CIRCLE" => Ok(queues.into_iter().skip(index).step_by(members).collect()),
        other => Err(Rejection::invalid(format!(
            "the strategy {other:?} needs clientRebalance=true; the broker has AVG and AVG_BY_CIRCLE"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_those_of_the_java_client() {
        let shares = |strategy, queues: u8| {
            [0, 1, 2].map(|index| allocate(strategy, (0..queues).collect(), index, 3).unwrap())
        };
        assert_eq!(shares("AVG", 5), [vec![0, 1], vec![2, 3], vec![4]]);
        assert_eq!(shares("AVG", 2), [vec![0], vec![1], vec![]]);
        assert_eq!(shares("AVG_BY_CIRCLE", 5), [vec![0, 3], vec![1, 4], vec![2]]);
        assert!(allocate("CONSISTENT_HASH", vec![0], 0, 1).is_err());
    }
}
