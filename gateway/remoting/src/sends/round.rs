//! Takes a round to the leader of its broker group, and responds to the sends that it finishes.
//!
//! A round is tried once and waits for nothing but its commit, so no batch holds up the others.

use std::{collections::HashMap, time::Instant};

use gateway_core::{
    Local,
    auth::Access,
    status::{Refusal, is_unavailable},
};
use proto::{
    classic::SendResult,
    hop_rpc::{BatchResult, Round, RoundResult, SendBatch},
};

use super::{
    batch::{Batch, Lane, RESPONSE_MARGIN},
    responses::Responses,
};
use crate::{call::wire, leaders::Leaders};

/// How a round ended.
#[derive(Default)]
pub(super) struct Outcome {
    /// The batches whose sends have their responses.
    pub(super) finished: Vec<Batch>,
    pub(super) unfinished: Vec<Batch>,
    /// See [`RoundResult::has_many_sends`].
    pub(super) has_many_sends: bool,
}

fn deadline(batch: &Batch) -> Instant {
    batch.first_call().caller.deadline - RESPONSE_MARGIN
}

/// Whether a batch is in time and still authorized.
pub(super) fn may_join(batch: &Batch, now: Instant) -> bool {
    let mut callers = batch.sends.iter().filter_map(|send| send.call.caller.access.as_ref());
    now + RESPONSE_MARGIN < deadline(batch) && callers.all(Access::is_current)
}

/// Stores batches for one broker group: on `local` if this node leads it. There, the first poll fixes
/// their place in the log.
pub(super) async fn store(
    leaders: &Leaders,
    local: Option<&dyn Local>,
    mut batches: Vec<Batch>,
) -> Outcome {
    let Some(deadline) = batches.iter().map(deadline).min() else { return Outcome::default() };
    // The leader stores adjacent sends to a queue with one command.
    batches.sort_by(|one, other| one.lane.queue.cmp(&other.lane.queue));
    let mut round = Round { batches: batches.iter().map(to_wire).collect(), ..Default::default() };
    let result = match local {
        Some(local) => Ok(local.store_round(round.batches, deadline).await),
        None => {
            add_grants(&mut round, &batches);
            leaders.forward_round(&batches[0].lane.group, round, deadline).await
        }
    };
    match result {
        Ok(result) => respond(batches, result),
        Err(refusal) => {
            let maybe_stored = !matches!(refusal, Refusal::NoLeader { .. });
            let unfinished = batches.into_iter().map(|batch| Batch { maybe_stored, ..batch });
            Outcome { unfinished: unfinished.collect(), ..Outcome::default() }
        }
    }
}

fn to_wire(batch: &Batch) -> SendBatch {
    SendBatch {
        queue: wire(&batch.lane.queue),
        client_id: batch.first_call().client_id(),
        sends: batch.sends.iter().map(|send| send.prepared.content.to_round_send()).collect(),
        ..Default::default()
    }
}

/// Lets the leader check the permissions again, since it may know of a change that this node does not.
fn add_grants(round: &mut Round, batches: &[Batch]) {
    let mut known = HashMap::new();
    for (batch, encoded) in batches.iter().zip(&mut round.batches) {
        let Some(access) = &batch.first_call().caller.access else { continue };
        let Lane { connection, queue, user, .. } = &batch.lane;
        encoded.grant = *known.entry((connection, &queue.topic, user)).or_insert_with(|| {
            let index = u32::try_from(round.grants.len()).expect("a round is far smaller");
            round.grants.push(access.encoded_grant()?);
            Some(index)
        });
    }
}

fn respond(batches: Vec<Batch>, result: RoundResult) -> Outcome {
    let mut results = result.batches.into_iter();
    let mut finished = Vec::with_capacity(batches.len());
    let mut unfinished = Vec::new();
    for batch in batches {
        match results.next().unwrap_or_default() {
            result if result.sends.len() == batch.sends.len() => {
                if result.sends.iter().any(is_misplaced) {
                    unfinished.push(keep_misplaced(batch, result));
                } else {
                    finished.push((batch, result));
                }
            }
            BatchResult { maybe_stored, .. } => unfinished.push(Batch { maybe_stored, ..batch }),
        }
    }
    // One write for each connection.
    finished.sort_by_key(|(batch, _)| batch.lane.connection);
    for same in finished.chunk_by_mut(|one, other| one.0.lane.connection == other.0.lane.connection)
    {
        let sends = same.iter().map(|(batch, _)| batch.sends.len()).sum();
        let mut responses = Responses::new(&same[0].0, sends);
        for (batch, BatchResult { sends: results, queue_ids, .. }) in same {
            for ((send, result), queue_id) in batch.sends.iter().zip(results).zip(queue_ids) {
                responses.push(batch, send, *queue_id, result);
            }
        }
        responses.send();
    }
    let finished = finished.into_iter().map(|(batch, _)| batch).collect();
    Outcome { finished, unfinished, has_many_sends: result.has_many_sends }
}

/// Whether the send belongs to another broker group, or must wait for a change of placement.
fn is_misplaced(result: &SendResult) -> bool {
    is_unavailable(result.status.as_ref())
}

/// Responds to the other sends of the batch.
fn keep_misplaced(mut batch: Batch, result: BatchResult) -> Batch {
    let mut responses = Responses::new(&batch, batch.sends.len());
    let results = result.sends.into_iter().zip(result.queue_ids);
    for (send, (mut result, queue_id)) in std::mem::take(&mut batch.sends).into_iter().zip(results)
    {
        if is_misplaced(&result) {
            batch.sends.push(send);
        } else {
            responses.push(&batch, &send, queue_id, &mut result);
        }
    }
    responses.send();
    batch
}
