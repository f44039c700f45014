//! Queue locks of orderly consumers.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use gateway_core::status::remoting::Rejection;
use proto::{
    Queue, QueueId, Topic,
    acl::Actions,
    classic::{self, request::Operation},
    remoting::{self, json::MessageQueue},
    users::Permission,
};
use serde::Deserialize;
use serde_json::json;

use crate::call::{Call, Outcome, json, on_topic, success};

/// Maximum queues in one request, which is what one command holds.
const QUEUES: usize = 8192;
/// Topics in one call to the leader. Their permissions travel in a header, which is small.
const TOPICS_PER_CALL: usize = 32;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body {
    consumer_group: String,
    client_id: String,
    mq_set: Option<Vec<MessageQueue>>,
}

pub(crate) async fn lock(call: &mut Call) -> Outcome {
    let held = run(call, "LockBatch", Operation::Lock).await?;
    Ok(json(&json!({ "lockOKMQSet": held })))
}

pub(crate) async fn unlock(call: &mut Call) -> Outcome {
    run(call, "UnlockBatch", Operation::Unlock).await.map(|_| success())
}

/// Runs a lock or unlock request, and returns the queues that the leader names. Waits for the
/// connection's earlier commits and unlocks: the next holder must see the commits, and an unlock must
/// not release a newer lock.
async fn run(
    call: &mut Call,
    name: &'static str,
    operation: fn(classic::Locks) -> Operation,
) -> Result<Vec<MessageQueue>, Rejection> {
    let Body { consumer_group: group, client_id, mq_set } = call.body()?;
    let named = mq_set.unwrap_or_default();
    if named.len() > QUEUES {
        let found = named.len();
        return Err(Rejection::invalid(format!(
            "the request names {found} queues, over the limit of {QUEUES}"
        )));
    }
    let mut by_topic = BTreeMap::<Topic, Vec<u32>>::new();
    for queue in &named {
        if queue.broker_name != named[0].broker_name {
            return Err(Rejection::invalid("the queues of one request must be of one broker"));
        }
        by_topic.entry(remoting::topic(&queue.topic)?).or_default().push(queue.queue_id);
    }
    let by_topic = Vec::from_iter(by_topic);
    let permissions = |topics: &[(Topic, Vec<u32>)]| -> Vec<Permission> {
        let topics = topics.iter().map(|(topic, _)| on_topic(topic, Actions::SUB));
        [Permission::group(&group, Actions::SUB)].into_iter().chain(topics).collect()
    };
    call.authorize(name, permissions(&by_topic))?;
    let Some(first) = named.first() else { return Ok(Vec::new()) };
    call.earlier_changes().await;
    // Each part gets a copy of the names.
    group.parse::<proto::ConsumerGroup>()?;
    let client_id = call.own_client_id(&client_id);
    proto::ClientId::check(&client_id)?;
    let queue = Queue { topic: remoting::topic(&first.topic)?, id: QueueId(first.queue_id) };
    let broker = call.host_of(&first.broker_name, &queue).await?;

    let mut parts = Vec::new();
    for topics in by_topic.chunks(TOPICS_PER_CALL) {
        let mut caller = call.caller.clone();
        if let Some(access) = &mut caller.access {
            access.authorize(name, permissions(topics))?;
        }
        let queues = topics.iter().flat_map(|(topic, ids)| {
            ids.iter().map(|&id| classic::Queue { topic: topic.to_string(), id })
        });
        let group = group.clone();
        let client_id = client_id.clone();
        let queues = queues.collect();
        parts.push((caller, classic::Locks { group, client_id, queues }));
    }
    let leaders = &call.server.leaders;
    let broker = &broker;
    let calls = parts.into_iter().map(|(caller, locks)| async move {
        leaders.call(&caller, broker, operation(locks)).await
    });
    let held = try_join_all(calls).await?.into_iter().flat_map(|response| response.queues);
    let as_named = |queue: classic::Queue| MessageQueue {
        broker_name: first.broker_name.clone(),
        queue_id: queue.id,
        topic: remoting::topic_name(&queue.topic).to_owned(),
    };
    Ok(held.map(as_named).collect())
}
