//! Stores plain sends on this node's broker, with one command for each queue, whichever connections
//! they came from. It reports no errors: a batch that it does not store is forwarded.

use std::time::{Duration, Instant};

use proto::remoting::PlainMessage;

use super::batch::{Batch, Receipt, Responses};
use crate::{LeaderError, Local, auth::Access, local::PlainAppend};

/// The part of a send's timeout that is kept for its response.
pub(super) const RESPONSE_MARGIN: Duration = Duration::from_millis(150);

fn messages(batch: &Batch) -> impl Iterator<Item = &PlainMessage> {
    batch.sends.iter().filter_map(|send| send.prepared.content.plain())
}

fn deadline(batch: &Batch) -> Instant {
    batch.sends[0].call.caller.deadline - RESPONSE_MARGIN
}

/// Whether a batch of plain sends is in time and still authorized, and the broker takes it.
pub(super) fn accepts(local: &dyn Local, batch: &Batch, now: Instant) -> bool {
    let mut callers = batch.sends.iter().filter_map(|send| send.call.caller.access.as_ref());
    let largest = messages(batch).map(|message| message.body_len).max().unwrap_or_default();
    now + RESPONSE_MARGIN < deadline(batch)
        && callers.all(Access::is_current)
        && local.accepts_plain(&batch.lane.queue, &|| batch.sends[0].call.client_id(), largest)
}

/// Responds to the batches that were stored. Returns them, and the others.
pub(super) async fn store(local: &dyn Local, mut batches: Vec<Batch>) -> (Vec<Batch>, Vec<Batch>) {
    let Some(deadline) = batches.iter().map(deadline).min() else { return Default::default() };
    batches.sort_by(|one, other| one.lane.queue.cmp(&other.lane.queue));
    let by_queue = || batches.chunk_by(|one, other| one.lane.queue == other.lane.queue);
    let mut appends = Vec::new();
    for batches in by_queue() {
        let messages = batches.iter().flat_map(messages).collect();
        appends.push(PlainAppend { queue: &batches[0].lane.queue, messages });
    }
    let results = local.append_plain(&appends, deadline).await;
    assert_eq!(results.len(), appends.len(), "one result for each queue");

    let counts = Vec::from_iter(by_queue().map(<[Batch]>::len));
    let (mut stored, mut others) = (Vec::with_capacity(batches.len()), Vec::new());
    let mut batches = batches.into_iter();
    for (count, result) in counts.into_iter().zip(results) {
        let mut places = result.map(Vec::into_iter);
        for batch in batches.by_ref().take(count) {
            match &mut places {
                Ok(places) => {
                    let (mut responses, queue) = (Responses::new(&batch), batch.lane.queue.id);
                    for (send, (offset, ticket)) in batch.sends.iter().zip(places) {
                        let (offset, tickets) = (offset.0, &[ticket]);
                        responses
                            .push(send, &Receipt { queue, offset, tickets, recall_handle: None });
                    }
                    responses.send();
                    stored.push(batch);
                }
                Err(error) => {
                    others.push(Batch { maybe_stored: *error == LeaderError::Unknown, ..batch });
                }
            }
        }
    }
    (stored, others)
}
