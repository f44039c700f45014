//! Selects the messages to propose for a receive call that keeps the order.
//!
//! Blocks whose deliveries have all expired come first, each from its first message, then new
//! messages that are not blocked, queue by queue. A queue with a proposal in flight is skipped
//! until the outcome is known. Uses no clock and no lock.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;

use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Timestamp};

use super::message_groups::MessageGroupCache;
use super::unordered::{
    Entry, HIGHEST_FIRST, MAX_QUEUES_PER_COMMAND, PickRequest, Plan, Planned, Queues,
};
use crate::machine::{DueDelivery, FifoFresh, FifoPick, FifoRedelivery, MessageRef, PopFifo};
use crate::operations::delivery::pop::filter_state::{FilterState, Verdict};
use crate::operations::delivery::pop::reservations::{QueueReservation, ReservedOffsets};
use crate::replica::Error;

/// A message that was delivered before, or deferred behind its block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BlockMessage {
    pub(crate) entry: Entry,
    pub(crate) delivery: u64,
    /// Its attempts are exhausted: proposing it moves it to the dead-letter queue.
    pub(crate) exhausted: bool,
}

/// Messages of a block that can be redelivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DueBlock {
    /// In order, starting at the first unacknowledged message. Not empty.
    pub(crate) messages: Vec<BlockMessage>,
    /// Whether `messages` is the entire block.
    pub(crate) complete: bool,
}

/// Whether a call leaves the block that begins with this entry to another member.
pub(crate) type LeavesBlock<'a> = dyn Fn(QueueId, &Entry) -> bool + 'a;

/// The queues of one topic as seen by a FIFO consumer group.
pub(crate) trait OrderedQueues: Queues {
    /// The first message of up to `most` blocks that are due at `now`, oldest first. A message
    /// without a block was delivered while the group was unordered, and is treated on its own.
    /// `by_priority`, those of the highest queue come first. The blocks that `leaves` selects by their
    /// first message do not count.
    fn ready(
        &self,
        now: Timestamp,
        most: usize,
        by_priority: bool,
        leaves: Option<&LeavesBlock<'_>>,
    ) -> Vec<DueDelivery>;
    /// Up to `most` messages of a due block. Each costs a lookup, so callers should request no more
    /// than they can deliver.
    fn messages(&self, head: &DueDelivery, most: usize) -> Result<DueBlock, Error>;
    /// Whether a message of the block is in flight or waiting.
    fn is_held(&self, queue: QueueId, block: u64) -> bool;
    /// Whether a message waits for earlier ones of its block in another queue.
    fn awaits_handover(&self, _queue: QueueId, _offset: QueueOffset, _block: u64) -> bool {
        false
    }
    /// How many more of those may be deferred, to reach the messages after them.
    fn handover_room(&self) -> usize {
        0
    }
    /// Whether these offsets hold the last messages that a queue took under an earlier placement.
    fn ends_placement(&self, _queue: QueueId, _offsets: Range<QueueOffset>) -> bool {
        false
    }
}

/// The filter result and message group hash of the messages read so far, keyed by log position,
/// which is never reused.
#[derive(Debug, Default)]
pub(crate) struct InspectedMessages<'a> {
    messages: HashMap<LogOffset, (bool, u64)>,
    /// Message groups cached by other calls. Usable only if the tag alone decides whether a message
    /// matches.
    cache: Option<&'a MessageGroupCache>,
    /// The messages that only another member wants. `None` unless a rollout has an SQL filter.
    pub(crate) for_others: Option<HashSet<LogOffset>>,
}

impl<'a> InspectedMessages<'a> {
    pub(crate) fn with_cache(cache: Option<&'a MessageGroupCache>) -> Self {
        Self { messages: HashMap::new(), cache, for_others: None }
    }

    pub(crate) fn add(&mut self, message: LogOffset, wanted: bool, block: u64) {
        self.messages.insert(message, (wanted, block));
    }

    /// Whether only another member wants a message; `None` if it must be read first.
    fn is_for_other(&self, entry: &Entry, pick_request: &PickRequest<'_>) -> Option<bool> {
        let Some(for_others) = &self.for_others else {
            let verdict = pick_request.filter_state.by_tag(entry.tag_hash);
            return Some(verdict == Verdict::ForOtherMember);
        };
        self.messages.contains_key(&entry.position).then(|| for_others.contains(&entry.position))
    }

    fn get(&self, message: LogOffset) -> Option<(bool, u64)> {
        let cache = || Some((true, self.cache?.get(message)?));
        self.messages.get(&message).copied().or_else(cache)
    }
}

/// The messages to propose.
#[derive(Debug, Default)]
pub(crate) struct OrderedPlan {
    pub(crate) plan: Plan,
    picks: BTreeMap<QueueId, FifoPick>,
    /// Messages that must be read before they can be planned.
    pub(crate) unread: Vec<MessageRef>,
    /// Blocks that this plan delivers completely, so that new messages of them may follow.
    open: BTreeSet<(QueueId, u64)>,
    /// Blocks of which this plan takes no further message.
    passed: BTreeSet<(QueueId, u64)>,
    /// The messages that this plan has passed because they await a hand-over.
    awaiting_handover: usize,
    /// The redeliveries that this plan takes only to acknowledge them, since no filter wants them.
    unwanted: usize,
    /// The first message of each queue that waits for another member.
    pub(crate) waits: Waits,
}

impl Planned for OrderedPlan {
    fn plan_mut(&mut self) -> &mut Plan {
        &mut self.plan
    }

    fn has_messages(&self) -> bool {
        self.plan.has_messages() || !self.unread.is_empty()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Waits(pub(crate) BTreeMap<QueueId, QueueOffset>);

impl Waits {
    fn add(&mut self, queue: QueueId, offset: QueueOffset) {
        let first = self.0.entry(queue).or_insert(offset);
        *first = offset.min(*first);
    }
}

/// Maximum entries scanned per queue for messages that are not blocked.
const LOOK_AHEAD: usize = 1024;
/// A run of this many blocked messages is deferred, to reach the messages after it.
const MIN_DEFERRED_RUN: u64 = 256;
/// Maximum messages read per round.
const MAX_READS_PER_ROUND: usize = 64;
/// Maximum blocks redelivered per command.
const MAX_REDELIVERED_BLOCKS: usize = 256;
/// Maximum redeliveries per command that no filter wants, and that take no room in the batch.
const MAX_UNWANTED: usize = 1024;

const _: () = assert!(MAX_QUEUES_PER_COMMAND + MAX_REDELIVERED_BLOCKS <= PopFifo::MAX_PICKS);

/// Plans one FIFO receive. An empty plan without unread messages means that none is available.
pub(crate) fn plan_in_order(
    queues: &impl OrderedQueues,
    reserved: &ReservedOffsets,
    inspected: &InspectedMessages<'_>,
    pick_request: &PickRequest<'_>,
) -> Result<OrderedPlan, Error> {
    let mut plan = OrderedPlan::default();
    plan.plan.by_priority = pick_request.first == HIGHEST_FIRST;
    let due = plan.find_due(queues, inspected, pick_request);
    let mut due = due.into_iter().peekable();
    // A retry keeps its priority, so it waits for the new messages of higher queues.
    let mut take_due = |plan: &mut OrderedPlan, lowest: QueueId| {
        while let Some(head) =
            due.next_if(|head| !plan.plan.full && (!plan.plan.by_priority || head.queue >= lowest))
        {
            if !reserved.is_pending(head.queue) {
                let ready = plan.due_block(queues, &head, pick_request)?;
                plan.take_ready(queues, &head, &ready, inspected, pick_request);
            }
        }
        Ok::<(), Error>(())
    };
    // Doubles with each round, since each one scans the queues of the earlier ones again.
    let max_unread = MAX_QUEUES_PER_COMMAND.max(inspected.messages.len());
    for queue in queues.backlogged(pick_request.first) {
        take_due(&mut plan, queue)?;
        if plan.plan.full {
            break;
        }
        if plan.picks.len() >= MAX_QUEUES_PER_COMMAND || plan.unread.len() >= max_unread {
            plan.plan.more = true;
            break;
        }
        if !reserved.is_pending(queue) {
            plan.take_fresh(queue, queues, inspected, pick_request)?;
        }
        // Lower priorities must not fill the batch while this one is being read.
        if plan.plan.by_priority && !plan.unread.is_empty() {
            return Ok(plan);
        }
    }
    take_due(&mut plan, QueueId(0))?;
    Ok(plan)
}

impl OrderedPlan {
    pub(crate) fn is_empty(&self) -> bool {
        self.picks.is_empty()
    }

    /// The queues to reserve while the proposal is in flight.
    pub(crate) fn to_reserve(&self) -> Vec<(QueueId, QueueReservation)> {
        self.picks.keys().map(|queue| (*queue, QueueReservation::default())).collect()
    }

    /// The ranges of a plan that does nothing but skip filtered messages.
    pub(crate) fn only_skips(&self) -> Option<Vec<(QueueId, Range<QueueOffset>)>> {
        let skips = |pick: &FifoPick| {
            (pick.fresh.is_empty() && pick.again.is_empty())
                .then_some((pick.queue, pick.from..pick.to))
        };
        self.picks.values().map(skips).collect()
    }

    /// Takes the picks for the command.
    pub(crate) fn take_picks(&mut self) -> Vec<FifoPick> {
        std::mem::take(&mut self.picks).into_values().collect()
    }

    /// The due blocks, without those that wait for another member, however many these are.
    fn find_due(
        &mut self,
        queues: &impl OrderedQueues,
        inspected: &InspectedMessages<'_>,
        pick_request: &PickRequest<'_>,
    ) -> Vec<DueDelivery> {
        let waits = RefCell::new(&mut self.waits);
        let leaves = |queue: QueueId, first: &Entry| {
            let is_for_other = inspected.is_for_other(first, pick_request) == Some(true);
            if is_for_other {
                waits.borrow_mut().add(queue, first.offset);
            }
            is_for_other
        };

        let is_rollout = inspected.for_others.is_some()
            || matches!(pick_request.filter_state, FilterState::Rollout(_));
        let leaves = is_rollout.then_some(&leaves as &LeavesBlock<'_>);
        queues.ready(pick_request.now, MAX_REDELIVERED_BLOCKS, self.plan.by_priority, leaves)
    }

    /// As many messages of a due block as the plan may take. A block that has waited for a departed
    /// filter can begin with many that nobody wants.
    fn due_block(
        &self,
        queues: &impl OrderedQueues,
        head: &DueDelivery,
        pick_request: &PickRequest<'_>,
    ) -> Result<DueBlock, Error> {
        let room =
            if pick_request.one_per_block { 1 } else { pick_request.messages - self.plan.messages };
        let block = queues.messages(head, room)?;

        let are_all_unwanted =
            block.messages.iter().all(|held| is_unwanted(&held.entry, pick_request));
        if are_all_unwanted && !block.messages.is_empty() && !block.complete {
            return queues.messages(head, room + MAX_UNWANTED - self.unwanted);
        }
        Ok(block)
    }

    /// Counts a redelivery, or returns false if it does not fit.
    fn add_redelivery(
        &mut self,
        queue: QueueId,
        entry: &Entry,
        pick_request: &PickRequest<'_>,
    ) -> bool {
        let bytes = self.plan.bytes + u64::from(entry.len);
        let has_room = self.unwanted < MAX_UNWANTED && bytes < pick_request.bytes;
        if !has_room || !is_unwanted(entry, pick_request) {
            return self.plan.add(queue, entry, pick_request);
        }

        self.unwanted += 1;
        self.plan.bytes = bytes;
        true
    }

    fn take_ready(
        &mut self,
        queues: &impl OrderedQueues,
        head: &DueDelivery,
        ready: &DueBlock,
        inspected: &InspectedMessages<'_>,
        pick_request: &PickRequest<'_>,
    ) {
        let queue = head.queue;
        let Some(first) = ready.messages.first() else { return };
        let known = inspected.get(first.entry.position).map(|(_, block)| block);
        let Some(block) = head.block.or(known) else {
            self.queue_for_reading(first.entry.message(queue));
            return;
        };
        if head.block.is_none() && queues.is_held(queue, block) {
            // Delivered before the group became FIFO: it joins its block once that is empty.
            return;
        }
        let count = ready.messages.len();
        for (number, held) in ready.messages.iter().enumerate() {
            if self.plan.full {
                return;
            }
            match inspected.is_for_other(&held.entry, pick_request) {
                Some(false) => {}
                Some(true) => return,
                None => {
                    let rest = ready.messages[number..].iter();
                    self.unread.extend(rest.map(|held| held.entry.message(queue)));
                    return;
                }
            }
            // Only the first becomes a dead letter; the following ones are delivered.
            let is_delivered = number > 0 || !held.exhausted;
            if is_delivered && !self.add_redelivery(queue, &held.entry, pick_request) {
                return;
            }
            let BlockMessage { entry, delivery, .. } = *held;
            let again = FifoRedelivery { offset: entry.offset, delivery, block };
            self.pick(queue, queues.next(queue)).again.push(again);
            if pick_request.one_per_block && is_delivered && !is_unwanted(&entry, pick_request) {
                self.passed.insert((queue, block));
                return;
            }
            if ready.complete && number + 1 == count {
                self.open.insert((queue, block));
            }
        }
    }

    fn take_fresh(
        &mut self,
        queue: QueueId,
        queues: &impl OrderedQueues,
        inspected: &InspectedMessages<'_>,
        pick_request: &PickRequest<'_>,
    ) -> Result<(), Error> {
        let from = queues.next(queue);
        let read_before = self.unread.len();
        let mut to = queues.skipped_to(queue, from);
        let mut evaluated = to;
        let mut fresh = Vec::new();
        // Deferred only if a later message is delivered, or if there are many.
        let mut passed = Vec::new();
        for entry in queues.entries(queue, to, LOOK_AHEAD)? {
            if self.plan.full {
                break;
            }
            let verdict = pick_request.filter_state.by_tag(entry.tag_hash);
            let (wanted, block) = match (verdict, inspected.get(entry.position)) {
                (Verdict::Unwanted, _) => (false, 0),
                (_, Some(known)) => known,
                (_, None) => {
                    if !self.queue_for_reading(entry.message(queue)) {
                        break;
                    }
                    continue;
                }
            };
            if self.unread.len() > read_before {
                // Earlier messages must be read first.
                continue;
            }
            let awaits_handover = wanted && queues.awaits_handover(queue, entry.offset, block);
            self.awaiting_handover += usize::from(awaits_handover);
            if awaits_handover && self.awaiting_handover > queues.handover_room() {
                break;
            }
            let is_for_other = inspected.is_for_other(&entry, pick_request) == Some(true);
            if is_for_other {
                self.waits.add(queue, entry.offset);
            }
            let must_wait = awaits_handover || is_for_other;
            if !wanted {
                if passed.is_empty() {
                    to = entry.offset.next();
                }
            } else if !must_wait && self.is_free(queue, block, queues) {
                if !self.plan.add(queue, &entry, pick_request) {
                    break;
                }
                fresh.append(&mut passed);
                fresh.push(FifoFresh { offset: entry.offset, block, deliver: true });
                if pick_request.one_per_block {
                    self.passed.insert((queue, block));
                } else {
                    self.open.insert((queue, block));
                }
                to = entry.offset.next();
            } else {
                self.passed.insert((queue, block));
                passed.push(FifoFresh { offset: entry.offset, block, deliver: false });
            }
            evaluated = entry.offset.next();
        }
        // A hand-over knows the message group only of a deferred message. An undelivered one would
        // hold every message group that has left its queue.
        let must_defer =
            evaluated.0 - to.0 >= MIN_DEFERRED_RUN || queues.ends_placement(queue, to..evaluated);
        if must_defer {
            fresh.append(&mut passed);
            to = evaluated;
        }
        self.plan.more |= to.0 - from.0 >= MIN_DEFERRED_RUN;
        if from < to {
            let pick = self.pick(queue, from);
            pick.from = from;
            pick.to = to;
            pick.fresh = fresh;
        }
        Ok(())
    }

    fn is_free(&self, queue: QueueId, block: u64, queues: &impl OrderedQueues) -> bool {
        let place = (queue, block);
        !self.passed.contains(&place)
            && (self.open.contains(&place) || !queues.is_held(queue, block))
    }

    /// Queues a message for reading. Returns false once the round is full.
    fn queue_for_reading(&mut self, message: MessageRef) -> bool {
        self.unread.push(message);
        self.unread.len() < MAX_READS_PER_ROUND
    }

    /// Returns the queue's pick, created with an empty range at `at` if it is missing.
    fn pick(&mut self, queue: QueueId, at: QueueOffset) -> &mut FifoPick {
        self.picks.entry(queue).or_insert_with(|| FifoPick {
            queue,
            from: at,
            to: at,
            again: Vec::new(),
            fresh: Vec::new(),
        })
    }
}

fn is_unwanted(entry: &Entry, pick_request: &PickRequest<'_>) -> bool {
    pick_request.filter_state.by_tag(entry.tag_hash) == Verdict::Unwanted
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, sync::Arc};

    use super::*;
    use crate::operations::delivery::plan::unordered;
    use crate::operations::delivery::pop::reservations::ReservationTable;

    /// One queue. A message's block is its tag hash, and all messages count as read.
    #[derive(Default)]
    struct Fake {
        blocks: Vec<u64>,
        next: u64,
        held: Vec<u64>,
        ready: Vec<(DueDelivery, DueBlock)>,
        /// Number of block messages looked up.
        asked: Cell<usize>,
    }

    fn entry(offset: u64, tag_hash: u64) -> Entry {
        let position = LogOffset(1000 + offset);
        Entry { offset: QueueOffset(offset), position, len: 100, tag_hash, stamp: Timestamp(7) }
    }

    impl Fake {
        fn inspected(&self) -> InspectedMessages<'static> {
            let mut inspected = InspectedMessages::default();
            for (offset, block) in (0..).zip(&self.blocks) {
                inspected.add(LogOffset(1000 + offset), true, *block);
            }
            inspected
        }
    }

    impl Queues for Fake {
        fn backlogged(&self, _: QueueId) -> Box<dyn Iterator<Item = QueueId> + '_> {
            Box::new((self.next < self.blocks.len() as u64).then_some(QueueId(0)).into_iter())
        }

        fn next(&self, _: QueueId) -> QueueOffset {
            QueueOffset(self.next)
        }

        fn entries(&self, _: QueueId, from: QueueOffset, most: usize) -> Result<Vec<Entry>, Error> {
            let all = (0..).zip(&self.blocks).map(|(offset, block)| entry(offset, *block));
            Ok(all.filter(|entry| from <= entry.offset).take(most).collect())
        }

        fn overdue(
            &self,
            _: Timestamp,
            _: usize,
            _: bool,
        ) -> Result<Vec<unordered::Overdue>, Error> {
            Ok(vec![])
        }
    }

    impl OrderedQueues for Fake {
        fn ready(
            &self,
            _: Timestamp,
            _: usize,
            _: bool,
            _: Option<&LeavesBlock<'_>>,
        ) -> Vec<DueDelivery> {
            self.ready.iter().map(|(head, _)| *head).collect()
        }

        fn messages(&self, head: &DueDelivery, most: usize) -> Result<DueBlock, Error> {
            let (_, ready) = self.ready.iter().find(|(known, _)| known == head).expect("known");
            let messages: Vec<BlockMessage> = ready.messages.iter().take(most).copied().collect();
            self.asked.set(self.asked.get() + messages.len());
            Ok(DueBlock { complete: messages.len() == ready.messages.len(), messages })
        }

        fn is_held(&self, _: QueueId, block: u64) -> bool {
            self.held.contains(&block)
        }
    }

    fn pick_request(messages: usize) -> PickRequest<'static> {
        let first = QueueId(0);
        let filter_state = FilterState::All;
        PickRequest {
            first,
            messages,
            one_per_block: false,
            bytes: u64::MAX,
            filter_state,
            now: Timestamp(0),
        }
    }

    fn run_plan(queues: &Fake, messages: usize) -> Option<FifoPick> {
        let reserved = ReservedOffsets::default();
        let inspected = queues.inspected();
        let mut plan = plan_in_order(queues, &reserved, &inspected, &pick_request(messages))
            .expect("readable");
        plan.take_picks().pop()
    }

    fn fresh(pick: &FifoPick) -> Vec<(u64, bool)> {
        pick.fresh.iter().map(|fresh| (fresh.offset.0, fresh.deliver)).collect()
    }

    #[test]
    fn messages_of_held_groups_are_passed_over_only_for_others_behind_them() {
        let queues = Fake { blocks: vec![1, 2, 1, 3, 1], held: vec![1], ..Fake::default() };
        let pick = run_plan(&queues, 9).expect("2 and 3 are free");
        assert_eq!(fresh(&pick), [(0, false), (1, true), (2, false), (3, true)]);
        assert_eq!((pick.from.0, pick.to.0), (0, 4), "the last one of 1 stays where it is");
        let queues = Fake { blocks: vec![1, 1], held: vec![1], ..Fake::default() };
        assert_eq!(run_plan(&queues, 9), None);
    }

    #[test]
    fn a_batch_holds_several_messages_of_a_group_in_order() {
        let queues = Fake { blocks: vec![1, 2, 1, 1], ..Fake::default() };
        let pick = run_plan(&queues, 3).expect("all are free");
        assert_eq!(fresh(&pick), [(0, true), (1, true), (2, true)]);
    }

    fn ready(offsets: &[u64], block: u64) -> (DueDelivery, DueBlock) {
        let held = |offset: &u64| BlockMessage {
            entry: entry(*offset, block),
            delivery: 5,
            exhausted: false,
        };
        let head = DueDelivery {
            queue: QueueId(0),
            offset: QueueOffset(offsets[0]),
            delivery: 5,
            attempt: 1,
            due: Timestamp(0),
            block: Some(block),
        };
        (head, DueBlock { messages: offsets.iter().map(held).collect(), complete: true })
    }

    #[test]
    fn no_more_is_looked_up_than_is_delivered() {
        let blocks = (0..9).map(|block| ready(&[block * 9, block * 9 + 1], block)).collect();
        let queues = Fake { ready: blocks, ..Fake::default() };
        let pick = run_plan(&queues, 3).expect("ready");
        assert_eq!((pick.again.len(), queues.asked.get()), (3, 3));
    }

    #[test]
    fn what_is_new_follows_a_repeat_that_reached_its_end() {
        let blocks = vec![1, 1, 1];
        let ready = vec![ready(&[0, 1], 1)];
        let queues = Fake { blocks, next: 2, held: vec![1], ready, ..Fake::default() };
        let pick = run_plan(&queues, 9).expect("ready");
        assert_eq!(pick.again.iter().map(|a| a.offset.0).collect::<Vec<_>>(), [0, 1]);
        assert_eq!(fresh(&pick), [(2, true)]);
        let pick = run_plan(&queues, 1).expect("ready");
        assert_eq!((pick.again.len(), pick.fresh.len()), (1, 0));
    }

    #[test]
    fn what_was_not_read_is_asked_for_in_order() {
        let queues = Fake { blocks: vec![1; 200], ..Fake::default() };
        let mut inspected = InspectedMessages::default();
        inspected.add(LogOffset(1000), true, 1);
        inspected.add(LogOffset(1002), true, 1);
        let plan =
            plan_in_order(&queues, &ReservedOffsets::default(), &inspected, &pick_request(9))
                .expect("readable");
        assert_eq!(plan.unread.len(), MAX_READS_PER_ROUND);
        assert_eq!((plan.unread[0].position, plan.unread[0].len), (LogOffset(1001), 100));
        assert_eq!(plan.plan.messages, 1, "the first one is known");
    }

    #[test]
    fn a_queue_that_is_proposed_from_is_left_alone() {
        let queues = Fake { blocks: vec![1], ready: vec![ready(&[0], 2)], ..Fake::default() };
        let table = Arc::<ReservationTable>::default();
        let held =
            table.reserve(&mut table.lock(), vec![(QueueId(0), QueueReservation::default())]);
        let run_plan = || {
            let inspected = queues.inspected();
            plan_in_order(&queues, &table.lock(), &inspected, &pick_request(9))
                .expect("readable")
                .is_empty()
        };
        assert!(run_plan());
        drop(held);
        assert!(!run_plan());
    }
}
