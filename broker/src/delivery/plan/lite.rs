//! Selects the messages to propose for a lite consumer: per pending lite topic, the unacknowledged
//! ones whose deliveries have expired, or else the next new ones.

use std::time::Duration;

use proto::{ClientId, QueueId, QueueOffset, Timestamp};

use super::{
    fifo::OrderedQueues,
    queues::Looking,
    unordered::{Plan, Queues, Wish},
};
use crate::{
    Error,
    command::{FifoAgain, FifoFresh, FifoPick},
    delivery::{Marks, subscribers::Pending},
    state::lite::{BLOCK, Next},
};

/// Delay before rechecking a lite topic for which another poll has a proposal in flight.
const AFTER_PROPOSAL: Duration = Duration::from_millis(10);
/// Delay before rechecking when the consumer group has reached its in-flight limit.
const AT_LIMIT: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(crate) struct LitePlan {
    pub(crate) plan: Plan,
    pub(crate) picks: Vec<FifoPick>,
    /// When to check again if no wake-up comes first.
    pub(crate) due: Option<Timestamp>,
}

/// Plans one receive, and removes from `pending` the lite topics that have nothing for the client.
pub(crate) fn plan_lite(
    queues: &Looking<'_>,
    (client, pending): (&ClientId, &mut Pending),
    marks: &Marks,
    wish: &Wish<'_>,
) -> Result<LitePlan, Error> {
    let Looking { state, group, topic, .. } = *queues;
    if !std::mem::replace(&mut pending.complete, true) {
        let names = state.lite_subscriptions(group, client).into_iter().flatten();
        pending.queues.extend(names.filter_map(|name| state.lite_queue(topic, name)));
    }
    let (mut plan, mut consumed) = (LitePlan::default(), Vec::new());
    let cursor = pending.cursor;
    for &queue in pending.queues.range(cursor..).chain(pending.queues.range(..cursor)) {
        if plan.plan.full {
            pending.cursor = queue;
            break;
        }
        match state.next_of_lite((group, topic, client), queue) {
            Next::Nothing => consumed.push(queue),
            _ if marks.is_pending(queue) => plan.look_again(wish.now.plus(AFTER_PROPOSAL)),
            Next::Again(due) if wish.now < due => plan.look_again(due),
            Next::Again(_) => plan.take_again(queues, queue, wish)?,
            Next::Fresh(_) if state.is_at_limit(group, topic, queue) => {
                plan.look_again(wish.now.plus(AT_LIMIT));
            }
            Next::Fresh(from) => plan.take_fresh(queues, queue, from, wish)?,
        }
    }
    for queue in &consumed {
        pending.queues.remove(queue);
    }
    Ok(plan)
}

impl LitePlan {
    fn look_again(&mut self, at: Timestamp) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    fn take_again(
        &mut self,
        queues: &Looking<'_>,
        queue: QueueId,
        wish: &Wish<'_>,
    ) -> Result<(), Error> {
        let heads = queues.state.block_of(queues.group, queues.topic, queue, BLOCK, 1);
        let Some(head) = heads.first() else { return Ok(()) };
        let ready = queues.messages(head, wish.messages - self.plan.messages)?;
        let taken =
            ready.messages.iter().take_while(|held| self.plan.add(queue, &held.entry, wish));
        let again: Vec<_> = taken
            .map(|held| FifoAgain {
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
        queues: &Looking<'_>,
        queue: QueueId,
        from: QueueOffset,
        wish: &Wish<'_>,
    ) -> Result<(), Error> {
        let entries = queues.entries(queue, from, wish.messages - self.plan.messages)?;
        let taken = entries.iter().take_while(|entry| self.plan.add(queue, entry, wish));
        let fresh: Vec<_> = taken
            .map(|entry| FifoFresh { offset: entry.offset, block: BLOCK, deliver: true })
            .collect();
        if let Some(to) = fresh.last().map(|last| last.offset.next()) {
            self.picks.push(FifoPick { queue, from, to, again: Vec::new(), fresh });
        }
        Ok(())
    }
}
