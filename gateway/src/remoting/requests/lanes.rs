//! Keeps the sends of one connection to one queue in order: one call to the leader at a time,
//! batching the sends that arrived meanwhile.

use std::{
    collections::{HashMap, VecDeque, hash_map::Entry},
    sync::{Arc, Mutex},
    time::Instant,
};

use bytes::Bytes;
use proto::{
    BrokerName, Queue, QueueId,
    classic::{SendResult, Sends, request::Operation},
    remoting,
};
use tokio::sync::OwnedSemaphorePermit;

use super::send::{self, Prepared};
use crate::{
    auth::Access,
    remoting::call::{Call, wire},
    status::{Refusal, remoting::Rejection},
};

/// Limits of one batch: the number of sends, and the size at which no further send is added.
const BATCH_SENDS: usize = 512;
const BATCH_BYTES: usize = 4 << 20;

/// Includes the user, because a call carries the permissions of one user.
type Lane = (BrokerName, Queue, String);

/// A lane exists while a task drains it.
#[derive(Clone, Default)]
pub(in crate::remoting) struct Lanes(Arc<Mutex<HashMap<Lane, VecDeque<Waiting>>>>);

struct Waiting {
    call: Call,
    prepared: Prepared,
    _permit: OwnedSemaphorePermit,
}

impl Lanes {
    pub(in crate::remoting) fn push(
        &self,
        call: Call,
        prepared: Prepared,
        permit: OwnedSemaphorePermit,
    ) {
        let user = call.caller.access.as_ref().map_or("", Access::user).to_owned();
        let lane = (prepared.group.clone(), prepared.queue.clone(), user);
        let waiting = Waiting { call, prepared, _permit: permit };
        match self.0.lock().expect("no holder panics").entry(lane.clone()) {
            Entry::Occupied(busy) => busy.into_mut().push_back(waiting),
            Entry::Vacant(idle) => {
                idle.insert([waiting].into());
                tokio::spawn(self.clone().drain(lane));
            }
        }
    }

    async fn drain(self, lane: Lane) {
        while let Some(batch) = self.take(&lane) {
            let now = Instant::now();
            let (late, batch): (Vec<_>, Vec<_>) =
                batch.into_iter().partition(|it| it.call.caller.deadline <= now);
            for Waiting { call, .. } in late {
                call.respond(Err(Rejection::busy(
                    "the send timed out behind earlier ones; it was not stored",
                )));
            }
            let mut results = forward(&batch).await.map(Vec::into_iter);
            for Waiting { call, prepared, .. } in batch {
                let result = results
                    .as_mut()
                    .map(|it| it.next().unwrap_or_default())
                    .map_err(|it| it.clone());
                call.respond(result.and_then(|result| send::response(&call, &prepared, result)));
            }
        }
    }

    /// Takes the next batch of a lane; removes the lane and returns `None` if it is empty.
    fn take(&self, lane: &Lane) -> Option<Vec<Waiting>> {
        let mut lanes = self.0.lock().expect("no holder panics");
        let (waiting, mut batch, mut bytes) = (lanes.get_mut(lane)?, Vec::new(), 0);
        while batch.len() < BATCH_SENDS
            && bytes < BATCH_BYTES
            && let Some(next) = waiting.pop_front()
        {
            bytes += next.prepared.send.messages.iter().map(Bytes::len).sum::<usize>();
            batch.push(next);
        }
        if batch.is_empty() {
            lanes.remove(lane);
            return None;
        }
        Some(batch)
    }
}

/// Forwards a batch, and returns the result and the queue of each send. An older leader names no
/// queues.
async fn forward(batch: &[Waiting]) -> Result<Vec<(SendResult, Option<QueueId>)>, Rejection> {
    let Some(Waiting { call, prepared, .. }) = batch.last() else { return Ok(Vec::new()) };
    let sends = Sends {
        queue: wire(&prepared.queue),
        create_queues: if may_create(call, prepared).await { prepared.create_queues } else { 0 },
        client_id: call.client_id(),
        sends: batch.iter().map(|it| it.prepared.send.clone()).collect(),
    };
    let response = call.at(&prepared.group, Operation::Send(sends)).await?;
    let mut queues = response.queues.iter().map(|queue| QueueId(queue.id));
    match response.sends.len() == batch.len() {
        true => Ok(response.sends.into_iter().map(|result| (result, queues.next())).collect()),
        false => Err(Rejection::failed("the leader's response is incomplete; outcome unknown")),
    }
}

/// A send may create its topic only if no broker group has it, and only in the first group.
async fn may_create(call: &Call, prepared: &Prepared) -> bool {
    let (leaders, topic) = (&call.server.leaders, &prepared.queue.topic);
    prepared.create_queues > 0
        && remoting::retrying_group(topic).is_none()
        && matches!(leaders.find_topic(&call.caller, topic).await, Err(Refusal::TopicNotFound(_)))
        && leaders.groups(&call.caller).await.is_ok_and(|groups| groups[0] == prepared.group)
}
