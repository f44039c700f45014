//! Repeats a batch that its round did not finish, in a call of its own. That call may wait: for a
//! leader, or for the creation of its topic. A leader of an older release gets all batches this way.

use std::time::Instant;

use proto::{
    classic::{Response, Sends, request::Operation},
    remoting,
};

use super::{
    batch::{Batch, PendingSend, RESPONSE_MARGIN},
    responses::Responses,
};
use crate::{
    remoting::call::wire,
    status::{Refusal, remoting::Rejection},
};

/// Fails a batch whose retry would be stored after later sends.
pub(super) fn refuse_overtaken(batch: &Batch) {
    for send in &batch.sends {
        batch.refuse(send, Rejection::busy("the leader was overloaded; the send was not stored"));
    }
}

/// Responds to every send of the batch.
pub(super) async fn store(batch: &Batch) {
    let too_late = Instant::now() + RESPONSE_MARGIN * if batch.maybe_stored { 2 } else { 0 };
    let late = batch.sends.partition_point(|send| send.call.caller.deadline <= too_late);
    let (late, sends) = batch.sends.split_at(late);
    for send in late {
        let reason = "the send timed out behind earlier ones; it was not stored";
        batch.refuse(send, Rejection::busy(reason));
    }
    let mut response = match call_leader(sends).await {
        Ok(response) => response,
        Err(rejection) => {
            return sends.iter().for_each(|send| batch.refuse(send, rejection.clone()));
        }
    };
    let mut responses = Responses::new(batch, sends.len());
    for (at, (send, result)) in sends.iter().zip(&mut response.sends).enumerate() {
        // An older leader names no queues.
        let queue_id = response.queues.get(at).map_or(batch.lane.queue.id.0, |queue| queue.id);
        responses.push(batch, send, queue_id, result);
    }
    responses.send();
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
    let leaders = &call.server.leaders;
    let topic = &prepared.queue.topic;
    prepared.create_queues > 0
        && remoting::retrying_group(topic).is_none()
        && matches!(leaders.find_topic(&call.caller, topic).await, Err(Refusal::TopicNotFound(_)))
        && leaders.groups(&call.caller).await.is_ok_and(|groups| groups[0] == prepared.group)
}
