//! Selects the messages to propose for a lite consumer: per pending lite topic, the unacknowledged
//! ones whose deliveries have expired, or else the next new ones.

use std::time::Duration;

use proto::lite::MAX_CLIENT_QUOTA;
use proto::{ClientId, QueueId, QueueOffset, Timestamp};

use super::fifo::OrderedQueues;
use super::queue_view::QueueView;
use super::unordered::{PickRequest, Plan, Planned, Queues};
use crate::machine::{BLOCK, FifoFresh, FifoPick, FifoRedelivery, LiteAvailability};
use crate::operations::delivery::pop::reservations::ReservedOffsets;
use crate::replica::{Error, Pending};

/// Delay before rechecking a lite topic for which another poll has a proposal in flight.
const AFTER_PROPOSAL: Duration = Duration::from_millis(10);
/// Delay before rechecking when the consumer group has reached its in-flight limit.
const AT_LIMIT: Duration = Duration::from_millis(200);
/// The lite topics of a wildcard group that one plan adds to the pending ones. A parent can have
/// millions, and a plan blocks `apply`.
const LISTED_PER_PLAN: usize = 4096;
/// The pending lite topics that one plan looks at: as many as a client can subscribe to.
const EXAMINED_PER_PLAN: usize = MAX_CLIENT_QUOTA as usize;

#[derive(Debug, Default)]
pub(crate) struct LitePlan {
    pub(crate) plan: Plan,
    pub(crate) picks: Vec<FifoPick>,
    /// When to check again if no wake-up comes first.
    pub(crate) due: Option<Timestamp>,
}

impl Planned for LitePlan {
    fn plan_mut(&mut self) -> &mut Plan {
        &mut self.plan
    }

    fn has_messages(&self) -> bool {
        self.plan.has_messages()
    }
}

/// Plans one receive, and removes from `pending` the lite topics that have nothing for the client.
pub(crate) fn plan_lite(
    queues: &QueueView<'_>,
    client: &ClientId,
    pending: &mut Pending,
    reserved: &ReservedOffsets,
    pick_request: &PickRequest<'_>,
) -> Result<LitePlan, Error> {
    let QueueView { state, group, topic, .. } = *queues;
    let mut plan = LitePlan::default();
    if !pending.complete {
        add_subscribed(queues, client, pending);
    }
    if !pending.complete {
        plan.recheck_at(pick_request.now);
    }

    let mut consumed = Vec::new();
    let cursor = pending.cursor;
    let in_turn = pending.queues.range(cursor..).chain(pending.queues.range(..cursor));
    for (examined, &queue) in in_turn.enumerate() {
        if plan.plan.full || examined == EXAMINED_PER_PLAN {
            pending.cursor = queue;
            plan.recheck_at(pick_request.now.plus(AT_LIMIT));
            break;
        }
        match state.next_of_lite(group, topic, client, queue) {
            LiteAvailability::Nothing => consumed.push(queue),
            _ if reserved.is_pending(queue) => {
                plan.recheck_at(pick_request.now.plus(AFTER_PROPOSAL));
            }
            LiteAvailability::Redelivery(due) if pick_request.now < due => plan.recheck_at(due),
            LiteAvailability::Redelivery(_) => plan.take_again(queues, queue, pick_request)?,
            LiteAvailability::Fresh(_) if !queues.has_new_messages() => {}
            LiteAvailability::Fresh(_) if state.is_at_limit(group, topic, queue) => {
                plan.recheck_at(pick_request.now.plus(AT_LIMIT));
            }
            LiteAvailability::Fresh(from) => plan.take_fresh(queues, queue, from, pick_request)?,
        }
    }
    for queue in &consumed {
        pending.queues.remove(queue);
    }
    Ok(plan)
}

/// Adds the client's lite topics to the pending ones; for a wildcard group, the next batch of them.
fn add_subscribed(queues: &QueueView<'_>, client: &ClientId, pending: &mut Pending) {
    let QueueView { state, group, topic, .. } = *queues;
    if !state.catalog.is_wildcard(group) {
        let names = state.lite_subscriptions(group, client).into_iter().flatten();
        pending.queues.extend(names.filter_map(|name| state.lite_queue(topic, name)));
        pending.complete = true;
        return;
    }

    let mut unlisted = state.lite_queues_from(topic, pending.unlisted);
    pending.queues.extend(unlisted.by_ref().take(LISTED_PER_PLAN));
    match unlisted.next() {
        Some(next) => pending.unlisted = next,
        None => pending.complete = true,
    }
}

impl LitePlan {
    pub(crate) fn recheck_at(&mut self, at: Timestamp) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    fn take_again(
        &mut self,
        queues: &QueueView<'_>,
        queue: QueueId,
        pick_request: &PickRequest<'_>,
    ) -> Result<(), Error> {
        let heads = queues.state.block_of(queues.group, queues.topic, queue, BLOCK, 1);
        let Some(head) = heads.first().filter(|head| queues.shows(head)) else { return Ok(()) };
        let ready = queues.messages(head, pick_request.messages - self.plan.messages)?;
        let taken = ready
            .messages
            .iter()
            .take_while(|held| self.plan.add(queue, &held.entry, pick_request));
        let again: Vec<_> = taken
            .map(|held| FifoRedelivery {
                offset: held.entry.offset,
                delivery: held.delivery,
                block: BLOCK,
            })
            .collect();
        if !again.is_empty() {
            let next = queues.next(queue);
            self.picks.push(FifoPick { queue, from: next, to: next, again, fresh: Vec::new() });
        }
        Ok(())
    }

    fn take_fresh(
        &mut self,
        queues: &QueueView<'_>,
        queue: QueueId,
        from: QueueOffset,
        pick_request: &PickRequest<'_>,
    ) -> Result<(), Error> {
        let entries = queues.entries(queue, from, pick_request.messages - self.plan.messages)?;
        let taken = entries.iter().take_while(|entry| self.plan.add(queue, entry, pick_request));
        let fresh: Vec<_> = taken
            .map(|entry| FifoFresh { offset: entry.offset, block: BLOCK, deliver: true })
            .collect();
        if let Some(to) = fresh.last().map(|last| last.offset.next()) {
            self.picks.push(FifoPick { queue, from, to, again: Vec::new(), fresh });
        }
        Ok(())
    }
}
