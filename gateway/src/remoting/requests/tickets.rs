//! Finds the message that a ticket names, so that a request can be authorized for its topic.

use proto::{
    BrokerName, Queue, QueueId,
    classic::{Locate, request::Operation},
};

use crate::{remoting::call::Call, status::remoting::Rejection};

/// The queue of the message, and its offset unless it is a half message. `None` if there is no such
/// message. Nothing may be revealed to the caller before it is authorized for the topic.
pub(in crate::remoting) async fn locate(
    call: &Call,
    broker: &BrokerName,
    locate: Locate,
) -> Result<Option<(Queue, Option<u64>)>, Rejection> {
    let mut found = call.at(broker, Operation::Locate(locate)).await?;
    let Some(queue) = found.queues.pop() else { return Ok(None) };
    Ok(Some((Queue { topic: queue.topic.parse()?, id: QueueId(queue.id) }, found.offset)))
}
