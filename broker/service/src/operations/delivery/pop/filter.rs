//! Evaluates an SQL filter or a lane's rule on the next messages of the queues. It needs their
//! properties, which are only in the log.
//!
//! Messages are read without holding a lock, and the results are used when the call plans its
//! batch. A message that has not been evaluated by then is left to the next round.

use std::sync::Arc;

use gateway_core::run_blocking;
use proto::{QueueId, Topic};

use super::{filter_state::Verdicts, reservations::ReservedOffsets};
use crate::machine::{MessageRef, Retry};
use crate::operations::delivery::DeliveryOps;
use crate::operations::delivery::plan::skipped::Skipped;
use crate::operations::delivery::plan::unordered::Queues;
use crate::operations::lanes::LaneRead;
use crate::operations::messages::{Interests, MessageOps, ReceiveRequest, WantedBy};
use crate::replica::{Error, SubscriptionKey};

/// Maximum messages read per round.
const MAX_MESSAGES_EVALUATED: usize = 512;
/// A round reads no further message once it has this many bytes.
const MAX_BYTES_EVALUATED: u64 = 8 << 20;
/// Larger reads run off the request threads.
const INLINE_BYTES: u64 = 1 << 20;

impl DeliveryOps {
    /// Which messages the call gets. It first records a new member's filter, and opens its lane.
    pub(super) async fn interests(
        &self,
        poll: &ReceiveRequest,
        subscription: &SubscriptionKey,
        skipped: &mut Skipped,
    ) -> Result<Interests, Error> {
        let ReceiveRequest { group, topic, filter, wait_until, deadline, .. } = poll;
        let read = LaneRead {
            group,
            topic,
            filter,
            has_own_filter: false,
            wait_until: *wait_until,
            deadline: *deadline,
        };
        self.lanes.enter(read).await?;

        let rollout = self.rollouts.filters(subscription, *deadline).await?;
        Ok(skipped.update(filter, rollout, self.view.read(|state| state.share(group, topic))))
    }

    /// Evaluates the expression on the group's next messages, starting at queue `first`. Stops when
    /// enough match for one response, or at the limit of a round.
    pub(super) async fn evaluate_filter(
        &self,
        poll: &ReceiveRequest,
        subscription: &SubscriptionKey,
        first: QueueId,
        interests: &Interests,
        skipped: &mut Skipped,
    ) -> Result<Verdicts, Error> {
        let (candidates, bytes) = {
            let table = self.reservations.at(subscription);
            let reserved = table.lock();
            let found = self.plan(poll, skipped, None, |q| candidates(q, &reserved, first))?;
            found.unwrap_or_default()
        };
        if bytes <= INLINE_BYTES {
            return read(&self.messages, &poll.topic, &candidates, interests, poll.batch);
        }
        let messages = Arc::clone(&self.messages);
        let interests = interests.clone();
        let enough = poll.batch;
        let topic = poll.topic.clone();
        run_blocking(move || read(&messages, &topic, &candidates, &interests, enough)).await
    }
}

/// Whether messages are read and evaluated before they are granted. Retries and dead letters are not:
/// entries that point to one stored message may differ in their properties.
pub(super) fn is_prefiltered(poll: &ReceiveRequest, interests: &Interests) -> bool {
    interests.needs_message() && !Retry::may_be_in(&poll.topic)
}

/// The next messages that are not reserved, and their total size.
fn candidates(
    queues: &impl Queues,
    reserved: &ReservedOffsets,
    first: QueueId,
) -> Result<(Vec<MessageRef>, u64), Error> {
    let mut found = Vec::new();
    let mut bytes = 0;
    for queue in queues.backlogged(first) {
        let room = MAX_MESSAGES_EVALUATED - found.len();
        if room == 0 {
            break;
        }
        let from = reserved.fresh_from(queue, queues.next(queue));
        for entry in queues.entries(queue, queues.skipped_to(queue, from), room)? {
            found.push(entry.message(queue));
            bytes += u64::from(entry.len);
            if bytes >= MAX_BYTES_EVALUATED {
                return Ok((found, bytes));
            }
        }
    }
    Ok((found, bytes))
}

fn read(
    messages: &MessageOps,
    topic: &Topic,
    candidates: &[MessageRef],
    interests: &Interests,
    enough: usize,
) -> Result<Verdicts, Error> {
    let mut verdicts = Verdicts::default();
    let mut wanted = 0;
    let judged = messages.view.inspect_retained(topic, candidates, |at, message| {
        (at, messages.wanted_by(interests, at, message))
    })?;
    for verdict in judged {
        let (at, wanted_by) = verdict?;
        verdicts.add(at, wanted_by);
        wanted += usize::from(wanted_by == WantedBy::Reader);
        if wanted == enough {
            break;
        }
    }
    Ok(verdicts)
}
