//! Selects the messages to propose for a receive call of a FIFO consumer group.
//!
//! Blocks whose deliveries have all expired come first, each from its first message, then new
//! messages that are not blocked, queue by queue. A queue with a proposal in flight is skipped
//! until the outcome is known. Uses no clock and no lock.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Range,
};

use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Timestamp};

use super::{
    message_groups::Blocks,
    unordered::{Entry, HIGHEST_FIRST, Plan, Queues, Wish},
};
use crate::{
    Error,
    command::{FifoAgain, FifoFresh, FifoPick},
    delivery::{Marked, Marks},
    filter::Verdict,
    state::DueDelivery,
};

/// A message that was delivered before, or deferred behind its block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Held {
    pub(crate) entry: Entry,
    pub(crate) delivery: u64,
    /// Its attempts are exhausted: proposing it moves it to the dead-letter queue.
    pub(crate) exhausted: bool,
}

/// Messages of a block that can be redelivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ready {
    /// In order, starting at the first unacknowledged message. Not empty.
    pub(crate) messages: Vec<Held>,
    /// Whether `messages` is the entire block.
    pub(crate) whole: bool,
}

/// The queues of one topic as seen by a FIFO consumer group.
pub(crate) trait OrderedQueues: Queues {
    /// The first message of up to `most` blocks that are due at `now`, oldest first. A message
    /// without a block was delivered while the group was unordered, and is treated on its own.
    fn ready(&self, now: Timestamp, most: usize) -> Vec<DueDelivery>;
    /// Up to `most` messages of a due block. Each costs a lookup, so callers should request no more
    /// than they can deliver.
    fn messages(&self, head: &DueDelivery, most: usize) -> Result<Ready, Error>;
    /// Whether a message of the block is in flight or waiting.
    fn is_held(&self, queue: QueueId, block: u64) -> bool;
    /// Whether waiting messages share records, which makes deferring many of them cheap.
    fn shares_records(&self) -> bool;
}

/// The filter result and message group hash of the messages read so far, keyed by log position,
/// which is never reused.
#[derive(Debug, Default)]
pub(crate) struct Looked<'a> {
    messages: HashMap<LogOffset, (bool, u64)>,
    /// Message groups cached by other calls. Usable only if the tag alone decides whether a message
    /// matches.
    kept: Option<&'a Blocks>,
}

impl<'a> Looked<'a> {
    pub(crate) fn beside(kept: Option<&'a Blocks>) -> Self {
        Self { messages: HashMap::new(), kept }
    }

    pub(crate) fn add(&mut self, message: LogOffset, wanted: bool, block: u64) {
        self.messages.insert(message, (wanted, block));
    }

    fn get(&self, message: LogOffset) -> Option<(bool, u64)> {
        let kept = || Some((true, self.kept?.get(message)?));
        self.messages.get(&message).copied().or_else(kept)
    }
}

/// The messages to propose.
#[derive(Debug, Default)]
pub(crate) struct OrderedPlan {
    pub(crate) plan: Plan,
    picks: BTreeMap<QueueId, FifoPick>,
    /// Messages that must be read before they can be planned.
    pub(crate) unread: Vec<(LogOffset, u32)>,
    /// Blocks that this plan delivers completely, so that new messages of them may follow.
    open: BTreeSet<(QueueId, u64)>,
    /// Blocks with a message that this plan deferred.
    passed: BTreeSet<(QueueId, u64)>,
}

/// Maximum entries scanned per queue for messages that are not blocked.
const LOOK_AHEAD: usize = 1024;
/// A run of this many blocked messages is deferred, to reach the messages after it.
const PASS_OVER_FROM: u64 = 256;
/// Maximum messages read per round.
const UNREAD: usize = 64;
/// Maximum blocks redelivered per command.
const BLOCKS_REPEATED: usize = 256;

/// Plans one FIFO receive. An empty plan without unread messages means that none is available.
pub(crate) fn plan_in_order(
    queues: &impl OrderedQueues,
    marks: &Marks,
    looked: &Looked<'_>,
    wish: &Wish<'_>,
) -> Result<OrderedPlan, Error> {
    let mut plan = OrderedPlan::default();
    plan.plan.by_priority = wish.first == HIGHEST_FIRST;
    for head in queues.ready(wish.now, BLOCKS_REPEATED) {
        if plan.plan.full {
            return Ok(plan);
        }
        if !marks.is_pending(head.queue) {
            let ready = queues.messages(&head, wish.messages - plan.plan.messages)?;
            plan.take_ready(queues, &head, &ready, looked, wish);
        }
    }
    for queue in queues.backlogged(wish.first) {
        if plan.plan.full {
            break;
        }
        if !marks.is_pending(queue) {
            plan.take_fresh(queue, queues, looked, wish)?;
        }
    }
    Ok(plan)
}

impl OrderedPlan {
    pub(crate) fn is_empty(&self) -> bool {
        self.picks.is_empty()
    }

    /// The queues to reserve while the proposal is in flight.
    pub(crate) fn marked(&self) -> Vec<(QueueId, Marked)> {
        self.picks.keys().map(|queue| (*queue, Marked::default())).collect()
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

    fn take_ready(
        &mut self,
        queues: &impl OrderedQueues,
        head: &DueDelivery,
        ready: &Ready,
        looked: &Looked<'_>,
        wish: &Wish<'_>,
    ) {
        let queue = head.queue;
        let Some(first) = ready.messages.first() else { return };
        let known = looked.get(first.entry.position).map(|(_, block)| block);
        let Some(block) = head.block.or(known) else {
            self.is_unread(&first.entry);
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
            // Only the first becomes a dead letter; the following ones are delivered.
            if (number > 0 || !held.exhausted) && !self.plan.add(queue, &held.entry, wish) {
                return;
            }
            let Held { entry, delivery, .. } = *held;
            let again = FifoAgain { offset: entry.offset, delivery, block };
            self.pick(queue, queues.next(queue)).again.push(again);
            if ready.whole && number + 1 == count {
                self.open.insert((queue, block));
            }
        }
    }

    fn take_fresh(
        &mut self,
        queue: QueueId,
        queues: &impl OrderedQueues,
        looked: &Looked<'_>,
        wish: &Wish<'_>,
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
            let verdict = wish.sieve.verdict(entry.position, entry.tag_hash);
            let (wanted, block) = match (verdict, looked.get(entry.position)) {
                (Verdict::Unwanted, _) => (false, 0),
                (Verdict::Wanted | Verdict::Unknown, Some(known)) => known,
                (Verdict::Wanted | Verdict::Unknown, None) => {
                    if !self.is_unread(&entry) {
                        break;
                    }
                    continue;
                }
            };
            if self.unread.len() > read_before {
                // Earlier messages must be read first.
                continue;
            }
            if !wanted {
                if passed.is_empty() {
                    to = entry.offset.next();
                }
            } else if self.is_free(queue, block, queues) {
                if !self.plan.add(queue, &entry, wish) {
                    break;
                }
                fresh.append(&mut passed);
                fresh.push(FifoFresh { offset: entry.offset, block, deliver: true });
                self.open.insert((queue, block));
                to = entry.offset.next();
            } else {
                self.passed.insert((queue, block));
                passed.push(FifoFresh { offset: entry.offset, block, deliver: false });
            }
            evaluated = entry.offset.next();
        }
        if evaluated.0 - to.0 >= PASS_OVER_FROM && queues.shares_records() {
            fresh.append(&mut passed);
            to = evaluated;
        }
        self.plan.more |= to.0 - from.0 >= PASS_OVER_FROM;
        if from < to {
            let pick = self.pick(queue, from);
            (pick.from, pick.to, pick.fresh) = (from, to, fresh);
        }
        Ok(())
    }

    fn is_free(&self, queue: QueueId, block: u64, queues: &impl OrderedQueues) -> bool {
        let place = (queue, block);
        !self.passed.contains(&place)
            && (self.open.contains(&place) || !queues.is_held(queue, block))
    }

    /// Queues a message for reading. Returns false once the round is full.
    fn is_unread(&mut self, entry: &Entry) -> bool {
        self.unread.push((entry.position, entry.len));
        self.unread.len() < UNREAD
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

#[cfg(test)]
mod tests {
    use std::{cell::Cell, sync::Arc};

    use super::*;
    use crate::{delivery::Lane, filter::Sieve};

    /// One queue. A message's block is its tag hash, and all messages count as read.
    #[derive(Default)]
    struct Fake {
        blocks: Vec<u64>,
        next: u64,
        held: Vec<u64>,
        ready: Vec<(DueDelivery, Ready)>,
        /// Number of block messages looked up.
        asked: Cell<usize>,
    }

    fn entry(offset: u64, tag_hash: u64) -> Entry {
        let position = LogOffset(1000 + offset);
        Entry { offset: QueueOffset(offset), position, len: 100, tag_hash, stamp: Timestamp(7) }
    }

    impl Fake {
        fn looked(&self) -> Looked<'static> {
            let mut looked = Looked::default();
            for (offset, block) in (0..).zip(&self.blocks) {
                looked.add(LogOffset(1000 + offset), true, *block);
            }
            looked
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
        ) -> Result<Vec<super::super::unordered::Overdue>, Error> {
            Ok(vec![])
        }
    }

    impl OrderedQueues for Fake {
        fn ready(&self, _: Timestamp, _: usize) -> Vec<DueDelivery> {
            self.ready.iter().map(|(head, _)| *head).collect()
        }

        fn messages(&self, head: &DueDelivery, most: usize) -> Result<Ready, Error> {
            let (_, ready) = self.ready.iter().find(|(known, _)| known == head).expect("known");
            let messages: Vec<Held> = ready.messages.iter().take(most).copied().collect();
            self.asked.set(self.asked.get() + messages.len());
            Ok(Ready { whole: messages.len() == ready.messages.len(), messages })
        }

        fn shares_records(&self) -> bool {
            true
        }

        fn is_held(&self, _: QueueId, block: u64) -> bool {
            self.held.contains(&block)
        }
    }

    fn wish(messages: usize) -> Wish<'static> {
        let (first, sieve) = (QueueId(0), Sieve::All);
        Wish { first, messages, bytes: u64::MAX, sieve, now: Timestamp(0) }
    }

    fn look(queues: &Fake, messages: usize) -> Option<FifoPick> {
        let marks = Marks::default();
        let looked = queues.looked();
        let mut plan = plan_in_order(queues, &marks, &looked, &wish(messages)).expect("readable");
        plan.take_picks().pop()
    }

    fn fresh(pick: &FifoPick) -> Vec<(u64, bool)> {
        pick.fresh.iter().map(|fresh| (fresh.offset.0, fresh.deliver)).collect()
    }

    #[test]
    fn messages_of_held_groups_are_passed_over_only_for_others_behind_them() {
        let queues = Fake { blocks: vec![1, 2, 1, 3, 1], held: vec![1], ..Fake::default() };
        let pick = look(&queues, 9).expect("2 and 3 are free");
        assert_eq!(fresh(&pick), [(0, false), (1, true), (2, false), (3, true)]);
        assert_eq!((pick.from.0, pick.to.0), (0, 4), "the last one of 1 stays where it is");
        let queues = Fake { blocks: vec![1, 1], held: vec![1], ..Fake::default() };
        assert_eq!(look(&queues, 9), None);
    }

    #[test]
    fn a_batch_holds_several_messages_of_a_group_in_order() {
        let queues = Fake { blocks: vec![1, 2, 1, 1], ..Fake::default() };
        let pick = look(&queues, 3).expect("all are free");
        assert_eq!(fresh(&pick), [(0, true), (1, true), (2, true)]);
    }

    fn ready(offsets: &[u64], block: u64) -> (DueDelivery, Ready) {
        let held =
            |offset: &u64| Held { entry: entry(*offset, block), delivery: 5, exhausted: false };
        let head = DueDelivery {
            queue: QueueId(0),
            offset: QueueOffset(offsets[0]),
            delivery: 5,
            attempt: 1,
            due: Timestamp(0),
            block: Some(block),
        };
        (head, Ready { messages: offsets.iter().map(held).collect(), whole: true })
    }

    #[test]
    fn no_more_is_looked_up_than_is_delivered() {
        let blocks = (0..9).map(|block| ready(&[block * 9, block * 9 + 1], block)).collect();
        let queues = Fake { ready: blocks, ..Fake::default() };
        let pick = look(&queues, 3).expect("ready");
        assert_eq!((pick.again.len(), queues.asked.get()), (3, 3));
    }

    #[test]
    fn what_is_new_follows_a_repeat_that_reached_its_end() {
        let blocks = vec![1, 1, 1];
        let ready = vec![ready(&[0, 1], 1)];
        let queues = Fake { blocks, next: 2, held: vec![1], ready, ..Fake::default() };
        let pick = look(&queues, 9).expect("ready");
        assert_eq!(pick.again.iter().map(|a| a.offset.0).collect::<Vec<_>>(), [0, 1]);
        assert_eq!(fresh(&pick), [(2, true)]);
        let pick = look(&queues, 1).expect("ready");
        assert_eq!((pick.again.len(), pick.fresh.len()), (1, 0));
    }

    #[test]
    fn what_was_not_read_is_asked_for_in_order() {
        let queues = Fake { blocks: vec![1; 200], ..Fake::default() };
        let mut looked = Looked::default();
        looked.add(LogOffset(1000), true, 1);
        looked.add(LogOffset(1002), true, 1);
        let plan = plan_in_order(&queues, &Marks::default(), &looked, &wish(9)).expect("readable");
        assert_eq!(plan.unread.len(), UNREAD);
        assert_eq!(plan.unread[0], (LogOffset(1001), 100));
        assert_eq!(plan.plan.messages, 1, "the first one is known");
    }

    #[test]
    fn a_queue_that_is_proposed_from_is_left_alone() {
        let queues = Fake { blocks: vec![1], ready: vec![ready(&[0], 2)], ..Fake::default() };
        let lane = Arc::<Lane>::default();
        let held = lane.reserve(&mut lane.lock(), vec![(QueueId(0), Marked::default())]);
        let look = || {
            let looked = queues.looked();
            plan_in_order(&queues, &lane.lock(), &looked, &wish(9)).expect("readable").is_empty()
        };
        assert!(look());
        drop(held);
        assert!(!look());
    }
}
