//! Stores any batch of sends through its leader, here or on another node, and retries at a new one.

use std::time::Instant;

use proto::{
    QueueId,
    classic::{Response, SendResult, Sends, request::Operation},
    remoting::{self, recall},
    v2::Code,
};

use super::{
    batch::{Batch, PendingSend, Receipt, Responses},
    direct::RESPONSE_MARGIN,
};
use crate::{
    remoting::call::wire,
    status::{Refusal, remoting::Rejection},
};

fn refuse(batch: &Batch, send: &PendingSend, rejection: Rejection) {
    // Any other error would say that the message was not stored.
    let lost = || Refusal::Lost { group: batch.lane.group.clone() }.into();
    send.call.respond(Err(if batch.maybe_stored { lost() } else { rejection }));
}

/// Fails a batch whose retry would be stored after later sends.
pub(super) fn refuse_overtaken(batch: &Batch) {
    for send in &batch.sends {
        refuse(batch, send, Rejection::busy("the leader was overloaded; the send was not stored"));
    }
}

/// Responds to every send of the batch.
pub(super) async fn store(batch: &Batch) {
    let refuse = |send: &PendingSend, rejection| refuse(batch, send, rejection);
    let too_late = Instant::now() + RESPONSE_MARGIN * if batch.maybe_stored { 2 } else { 0 };
    let late = batch.sends.partition_point(|send| send.call.caller.deadline <= too_late);
    let (late, sends) = batch.sends.split_at(late);
    for send in late {
        refuse(send, Rejection::busy("the send timed out behind earlier ones; it was not stored"));
    }
    let response = match call_leader(sends).await {
        Ok(response) => response,
        Err(rejection) => return sends.iter().for_each(|send| refuse(send, rejection.clone())),
    };
    let mut responses = Responses::new(batch);
    for (at, (send, mut result)) in sends.iter().zip(response.sends).enumerate() {
        if let Err(rejection) = check(&mut result) {
            refuse(send, rejection);
            continue;
        }
        let handle = result.recall_handle.parse().ok().map(|handle| recall::encode(&handle));
        let receipt = Receipt {
            // An older leader names no queues.
            queue: response.queues.get(at).map_or(batch.lane.queue.id, |queue| QueueId(queue.id)),
            offset: result.offset,
            tickets: &result.tickets,
            recall_handle: handle.as_deref(),
        };
        responses.push(send, &receipt);
    }
    responses.send();
}

fn check(result: &mut SendResult) -> Result<(), Rejection> {
    if let Some(status) = &mut result.status {
        match status.code() {
            Code::MessageBodyTooLarge => status.message += " (remoting.max_message_size)",
            Code::IllegalDeliveryTime => status.message += " (max_delay)",
            _ => {}
        }
    }
    Rejection::check(result.status.take())
}

async fn call_leader(sends: &[Box<PendingSend>]) -> Result<Response, Rejection> {
    let Some(last) = sends.last() else { return Ok(Response::default()) };
    let PendingSend { call, prepared, .. } = &**last;
    let request = Sends {
        queue: wire(&prepared.queue),
        create_queues: if may_create(last).await { prepared.create_queues } else { 0 },
        client_id: call.client_id(),
        sends: sends.iter().map(|send| send.prepared.content.to_wire()).collect(),
    };
    let response = call.at(&prepared.group, Operation::Send(request)).await?;
    match response.sends.len() == sends.len() {
        true => Ok(response),
        false => Err(Rejection::failed("the leader's response is incomplete; outcome unknown")),
    }
}

/// A send may create its topic only if no broker group has it, and only in the first group.
async fn may_create(PendingSend { call, prepared, .. }: &PendingSend) -> bool {
    let (leaders, topic) = (&call.server.leaders, &prepared.queue.topic);
    prepared.create_queues > 0
        && remoting::retrying_group(topic).is_none()
        && matches!(leaders.find_topic(&call.caller, topic).await, Err(Refusal::TopicNotFound(_)))
        && leaders.groups(&call.caller).await.is_ok_and(|groups| groups[0] == prepared.group)
}
