//! The sends of classic clients: rounds, and the batches that access points repeat alone.

use std::time::{Duration, Instant};

use gateway_core::status::is_unavailable;
use proto::hop_rpc::{BatchResult, RoundResult, RoundSend, SendBatch};
use proto::{ClientId, Queue, QueueId, classic};

use super::status;
use crate::monitoring::{REMOTING, Rpc};
use crate::operations::Broker;
use crate::operations::send::{Destination, QueueSends, SendOutcome, StoredSend, Waiting};
use crate::replica::{Bound, Error, ErrorOutcome};

/// A queue's id as the client knows it, and as it is stored. They differ in a static topic.
#[derive(Clone, Copy)]
struct QueueIds {
    named: QueueId,
    physical: QueueId,
}

pub(super) fn parse_queue(wire: Option<&classic::Queue>) -> Result<Queue, Error> {
    let (topic, id) = wire.map_or(("", 0), |queue| (queue.topic.as_str(), queue.id));
    Ok(Queue { topic: topic.parse()?, id: QueueId(id) })
}

/// Stores a batch that is sent alone, which may wait for its topic. Returns the response's `sends`,
/// `queues` and `groups`.
pub(super) async fn store_batch(
    broker: &Broker,
    named: Queue,
    batch: classic::Sends,
    deadline: Instant,
) -> Result<classic::Response, Error> {
    let queue = broker.catalog.physical_queue(named.clone())?;
    let destination = broker.send.find_destination(&queue, batch.create_queues, deadline).await?;
    let client = batch.client_id.parse::<ClientId>().ok();
    let sends = batch.sends.into_iter().map(|send| {
        let wrapped = RoundSend { send: Some(send), ..Default::default() };
        (client.clone(), wrapped)
    });
    let queues = vec![QueueSends { destination, sends: sends.collect() }];
    let waiting =
        Waiting::Allowed { quota_delay: Duration::from_millis(batch.max_delay_ms.into()) };
    let outcomes = broker.send.store_classic(queues, waiting, deadline).await;
    let groups = ticket_groups(broker, &outcomes);
    let result = batch_result(outcomes, QueueIds { named: named.id, physical: queue.id })?;
    let queues = result.queue_ids.into_iter().map(|id| classic::Queue { id, ..Default::default() });
    Ok(classic::Response {
        sends: result.sends,
        queues: queues.collect(),
        groups,
        ..Default::default()
    })
}

/// The broker group of each ticket; empty if all are of this one.
fn ticket_groups(broker: &Broker, outcomes: &[SendOutcome]) -> Vec<String> {
    let stored = || outcomes.iter().flatten();
    if stored().all(|send| send.brokers.is_empty()) {
        return Vec::new();
    }
    let of_send = |send: &StoredSend| {
        if send.brokers.is_empty() {
            vec![broker.name().to_string(); send.result.tickets.len()]
        } else {
            send.brokers.iter().map(ToString::to_string).collect()
        }
    };
    stored().flat_map(of_send).collect()
}

/// Whether a round takes the sends to this queue. Otherwise they must be sent alone.
pub(super) fn stores_at_once(broker: &Broker, named: &Queue) -> bool {
    locate(broker, named).is_some()
}

fn locate(broker: &Broker, named: &Queue) -> Option<(Destination, QueueIds)> {
    if !broker.replica.is_leader() {
        return None;
    }
    let queue = broker.catalog.physical_queue(named.clone()).ok()?;
    let destination = broker.send.destination(&queue).ok()?;
    if broker.send.always_waits(&destination) {
        return None;
    }
    Some((destination, QueueIds { named: named.id, physical: queue.id }))
}

/// Proposes the batches in its first poll.
pub(super) async fn store_round(
    broker: &Broker,
    mut batches: Vec<SendBatch>,
    deadline: Instant,
) -> RoundResult {
    let start = Instant::now();
    let mut queues = Vec::new();
    // The queue and the number of sends of each batch that is not left out.
    let mut taken = Vec::with_capacity(batches.len());
    for same_queue in batches.chunk_by_mut(|one, other| one.queue == other.queue) {
        let named = parse_queue(same_queue[0].queue.as_ref()).ok();
        let Some((destination, ids)) = named.and_then(|named| locate(broker, &named)) else {
            taken.extend(same_queue.iter().map(|_| None));
            continue;
        };
        let mut sends =
            Vec::with_capacity(same_queue.iter().map(|request| request.sends.len()).sum());
        for batch in same_queue {
            // A batch that must wait for a quota does so alone, and delays no other.
            let client = batch.client_id.parse::<ClientId>().ok();
            let topic = &destination.queue.topic;
            if broker.quotas.would_delay(client.as_ref(), topic, batch.sends.len()) {
                batch.sends.clear();
            }

            taken.push((!batch.sends.is_empty()).then_some((ids, batch.sends.len())));
            sends.extend(batch.sends.drain(..).map(|send| (client.clone(), send)));
        }
        queues.push(QueueSends { destination, sends });
    }
    let mut result = RoundResult::default();
    if queues.is_empty() {
        return result;
    }
    let mut outcomes =
        broker.send.store_classic(queues, Waiting::Never, deadline).await.into_iter();
    let took = start.elapsed();
    for batch in taken {
        let finished =
            batch.map(|(ids, sends)| result_in_round(outcomes.by_ref().take(sends).collect(), ids));
        if let Some(response) = finished.as_ref().filter(|response| !response.sends.is_empty()) {
            let code = code_of(&response.sends);
            broker.replica.metrics.call_completed(REMOTING, Rpc::Send, code, took);
        }
        result.batches.push(finished.unwrap_or_default());
    }
    result.has_many_sends = broker.replica.group.has_many_sends();
    result
}

/// The code under which a batch is counted: that of its first refused send. A send that belongs to
/// another broker group is not refused, since the access point passes it on.
pub(super) fn code_of(sends: &[classic::SendResult]) -> i32 {
    let ok = status::ok().code;
    let mut statuses = sends.iter().filter_map(|send| send.status.as_ref());

    let refused = statuses.find(|status| status.code != ok && !is_unavailable(Some(status)));
    refused.map_or(ok, |status| status.code)
}

/// A batch is also repeated if it may have failed only because of its round: the round ended with the
/// deadline of an older send, or the queue was changed after it began.
fn result_in_round(outcomes: Vec<SendOutcome>, ids: QueueIds) -> BatchResult {
    let is_worth_repeating = |outcome: &SendOutcome| {
        matches!(
            outcome,
            Err(Error::Overloaded(Bound::Proposals)
                | Error::Rejected(_)
                | Error::QueueBeingAdded(_))
        )
    };
    if outcomes.iter().all(is_worth_repeating) {
        return BatchResult::default();
    }
    batch_result(outcomes, ids).unwrap_or_else(|error| BatchResult {
        maybe_stored: error.outcome() == ErrorOutcome::Unknown,
        ..Default::default()
    })
}

/// Fails if one send must be retried at another leader. Then all are: their nonces prevent duplicates.
fn batch_result(outcomes: Vec<SendOutcome>, ids: QueueIds) -> Result<BatchResult, Error> {
    let mut errors = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
    if let Some(error) = errors.find(|error| status::for_client(error).is_err()) {
        let may_be_stored = |outcome: &SendOutcome| {
            outcome.as_ref().err().is_none_or(|error| error.outcome() == ErrorOutcome::Unknown)
        };
        return Err(if outcomes.iter().any(may_be_stored) {
            Error::Unknown
        } else {
            error.clone()
        });
    }
    let mut result = BatchResult::default();
    let parts = |outcome: SendOutcome| match outcome {
        Ok(StoredSend { result, queue: id, .. }) => {
            (result, if id == ids.physical { ids.named.0 } else { id.0 })
        }
        Err(error) => {
            (classic::SendResult { status: Some(status::of(&error)), ..Default::default() }, 0)
        }
    };
    (result.sends, result.queue_ids) = outcomes.into_iter().map(parts).unzip();
    Ok(result)
}
