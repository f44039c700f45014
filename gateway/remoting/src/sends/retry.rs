//! Repeats a batch that its round did not finish, in a call of its own. That call may wait: for a
//! leader, for the creation of its topic, or for a change of its placement.

use std::time::Instant;

use gateway_core::{
    HOLD,
    routing::topic_keys::{Keys, Pauses},
    status::{batch::partly_stored, remoting::Rejection},
};
use proto::BrokerName;

use super::{
    attempt::{Attempted, attempt},
    batch::{Batch, PendingSend, RESPONSE_MARGIN},
    responses::Responses,
};

/// Ends a batch whose retry would be stored after later sends. It fails, unless they have no order.
pub(super) async fn end_overtaken(batch: &Batch) {
    let call = batch.first_call();
    let keys = call.server.leaders.refresh_keys(&batch.lane.queue.topic, None).await;
    if keys.is_some_and(|keys| keys.spreads_sends()) {
        return store(batch).await;
    }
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
    let Some(oldest) = sends.first() else { return };
    let leaders = &oldest.call.server.leaders;
    let topic = &batch.lane.queue.topic;
    let mut pauses = Pauses::new(oldest.call.caller.deadline, HOLD);
    let mut keys = redirecting(batch, leaders.current_keys(topic).await);
    let mut unfinished: Vec<_> =
        sends.iter().map(|send| Unfinished { send, is_partly_stored: false }).collect();
    loop {
        let sends: Vec<_> = unfinished.iter().map(|unfinished| unfinished.send).collect();
        let attempts = attempt(&sends, keys.as_deref()).await;
        let refused = respond(batch, unfinished.into_iter().zip(attempts));
        let Some((_, refuser, _)) = refused.first() else { return };
        keys = if pauses.wait().await {
            redirecting(batch, leaders.refresh_keys(topic, Some(refuser)).await)
        } else {
            None
        };
        if keys.is_none() {
            return refused.into_iter().for_each(|(send, _, why)| send.refuse(batch, why));
        }
        unfinished = refused.into_iter().map(|(send, ..)| send).collect();
    }
}

/// A send that its broker group may have stored goes to no other, unless that would notice the repeat.
fn redirecting(batch: &Batch, keys: Keys) -> Keys {
    keys.filter(|keys| !batch.maybe_stored || keys.deduplication.is_some())
}

struct Unfinished<'a> {
    send: &'a PendingSend,
    /// Some broker group has stored its messages of this batch send.
    is_partly_stored: bool,
}

impl Unfinished<'_> {
    fn refuse(&self, batch: &Batch, rejection: Rejection) {
        if self.is_partly_stored {
            batch.refuse(self.send, partly_stored(&rejection.remark).into());
        } else {
            batch.refuse(self.send, rejection);
        }
    }
}

/// Returns the sends that another placement may help, each with the broker group that refused it.
fn respond<'a>(
    batch: &Batch,
    attempts: impl ExactSizeIterator<Item = (Unfinished<'a>, Attempted)>,
) -> Vec<(Unfinished<'a>, BrokerName, Rejection)> {
    let mut responses = Responses::new(batch, attempts.len());
    let mut refused = Vec::new();
    for (mut unfinished, Attempted { first, tickets, failure }) in attempts {
        unfinished.is_partly_stored |= !tickets.is_empty();
        match failure {
            Some((group, why)) if why.is_unavailable() => refused.push((unfinished, group, why)),
            Some((_, why)) => unfinished.refuse(batch, why),
            None => {
                let (queue_id, result) = first.expect("the first message is in some part");
                let call = &unfinished.send.call;
                let tickets = tickets.values().map(|(group, bits)| (call.store_host(group), *bits));
                responses.push_stored(unfinished.send, queue_id, &result, tickets);
            }
        }
    }
    responses.send();
    refused
}
