//! Queue locks of orderly consumers.

use proto::{
    BrokerName, Queue, QueueId,
    acl::Actions,
    classic::{self, request::Operation},
    remoting::{self, json::MessageQueue},
    users::Permission,
};
use serde::Deserialize;
use serde_json::json;

use crate::{
    remoting::call::{Call, Outcome, json, on_topic, success},
    status::remoting::Rejection,
};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body {
    consumer_group: String,
    client_id: String,
    mq_set: Option<Vec<MessageQueue>>,
}

pub(in crate::remoting) async fn lock(call: &mut Call) -> Outcome {
    let mut held = Vec::new();
    if let Some((broker, name, locks)) = read(call, "LockBatch").await? {
        let queues = call.at(&broker, Operation::Lock(locks)).await?.queues;
        held.extend(queues.iter().map(|queue| MessageQueue {
            broker_name: name.clone(),
            queue_id: queue.id,
            topic: remoting::topic_name(&queue.topic).to_owned(),
        }));
    }
    Ok(json(&json!({ "lockOKMQSet": held })))
}

pub(in crate::remoting) async fn unlock(call: &mut Call) -> Outcome {
    if let Some((broker, _, locks)) = read(call, "UnlockBatch").await? {
        call.at(&broker, Operation::Unlock(locks)).await?;
    }
    Ok(success())
}

/// Parses and authorizes a lock request, and returns its broker group, the client's name for that, and
/// the locks; `None` if it names no queue. Waits for the connection's
/// earlier commits and unlocks: the next holder must see the commits, and an unlock must not
/// release a newer lock.
async fn read(
    call: &mut Call,
    operation: &'static str,
) -> Result<Option<(BrokerName, String, classic::Locks)>, Rejection> {
    let Body { consumer_group: group, client_id, mq_set } = call.body()?;
    let named = mq_set.unwrap_or_default();
    let (mut permissions, mut queues) = (vec![Permission::group(&group, Actions::SUB)], Vec::new());
    for queue in &named {
        if queue.broker_name != named[0].broker_name {
            return Err(Rejection::invalid("the queues of one request must be of one broker"));
        }
        let topic = remoting::topic(&queue.topic)?;
        let permission = on_topic(&topic, Actions::SUB);
        if !permissions.contains(&permission) {
            permissions.push(permission);
        }
        queues.push(classic::Queue { topic: topic.to_string(), id: queue.queue_id });
    }
    call.authorize(operation, permissions)?;
    let Some(first) = named.first() else { return Ok(None) };
    call.earlier_changes().await;
    let client_id = call.own_client_id(&client_id);
    let queue = Queue { topic: remoting::topic(&first.topic)?, id: QueueId(first.queue_id) };
    let broker = call.host_of(&first.broker_name, &queue).await?;
    Ok(Some((broker, first.broker_name.clone(), classic::Locks { group, client_id, queues })))
}
