//! Selects the messages to propose for an unordered receive call. The state machine decides what is
//! granted.
//!
//! Deliveries whose invisible duration has expired come first, oldest first, then new messages,
//! queue by queue, until the batch is full. Messages that the filter rejects are part of the range
//! and count as consumed, unless they are set aside for another member. Uses no clock and no lock.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Timestamp, limits::BULK_RECEIVE_BATCH};

use crate::machine::{MessageRef, OffsetsByQueue, Pick, Pop, QueueEntry, Redelivery};
use crate::operations::delivery::pop::filter_state::{FilterState, Verdict};
use crate::operations::delivery::pop::reservations::{QueueReservation, ReservedOffsets};
use crate::replica::Error;

/// A message's entry in its queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) offset: QueueOffset,
    /// Position of the message in the log.
    pub(crate) position: LogOffset,
    pub(crate) len: u32,
    pub(crate) tag_hash: u64,
    /// Log time of its append.
    pub(crate) stamp: Timestamp,
}

impl Entry {
    pub(crate) fn of(entry: &QueueEntry) -> Self {
        let QueueEntry { offset, position, len, tag_hash, visible } = *entry;
        Entry { offset, position, len, tag_hash, stamp: visible }
    }

    pub(crate) fn message(&self, queue: QueueId) -> MessageRef {
        MessageRef { queue, offset: self.offset, position: self.position, len: self.len }
    }
}

/// A delivery that expired without an ack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Overdue {
    pub(crate) queue: QueueId,
    pub(crate) entry: Entry,
    pub(crate) delivery: u64,
}

/// The queues of one topic as one consumer group sees them.
pub(crate) trait Queues {
    /// Queues that may have new messages, starting at `first`.
    fn backlogged(&self, first: QueueId) -> Box<dyn Iterator<Item = QueueId> + '_>;
    /// The group's next offset in the queue.
    fn next(&self, queue: QueueId) -> QueueOffset;
    /// The first offset from `from` on that the filter has not rejected already.
    fn skipped_to(&self, _queue: QueueId, from: QueueOffset) -> QueueOffset {
        from
    }
    /// Up to `most` entries starting at `from`.
    fn entries(&self, queue: QueueId, from: QueueOffset, most: usize) -> Result<Vec<Entry>, Error>;
    /// Up to `most` deliveries that expired at or before `now`, oldest first;
    /// `by_priority`, those of the highest queue first.
    fn overdue(
        &self,
        now: Timestamp,
        most: usize,
        by_priority: bool,
    ) -> Result<Vec<Overdue>, Error>;
}

/// Sentinel for the first queue: scan all queues in descending order. The queues of a PRIORITY
/// topic are its priorities.
pub(crate) const HIGHEST_FIRST: QueueId = QueueId(u32::MAX);

/// The limits and the filter with which a receive call picks messages.
#[derive(Debug)]
pub(crate) struct PickRequest<'a> {
    /// The queue to scan first.
    pub(crate) first: QueueId,
    /// Maximum number of messages.
    pub(crate) messages: usize,
    /// An ordered plan takes only one message of each message group.
    pub(crate) one_per_block: bool,
    /// Maximum bytes. A single message may exceed it.
    pub(crate) bytes: u64,
    /// Selects the messages.
    pub(crate) filter_state: FilterState<'a>,
    pub(crate) now: Timestamp,
}

/// The messages to propose.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    picks: BTreeMap<QueueId, Pick>,
    /// The messages within the picks that only another member wants.
    pub(crate) set_aside: OffsetsByQueue,
    pub(crate) messages: usize,
    pub(crate) bytes: u64,
    /// The batch reached its limit of messages or bytes.
    pub(crate) full: bool,
    /// More messages may be available for other calls.
    pub(crate) more: bool,
    /// The scan stopped at a message on which the filter has not been evaluated.
    pub(crate) unknown: bool,
    /// The plan only skips filtered messages, and nothing is left to scan.
    pub(crate) final_skip: bool,
    /// The response is sorted by priority.
    pub(crate) by_priority: bool,
    /// When each message was stored.
    pub(crate) stamps: HashMap<(QueueId, QueueOffset), Timestamp>,
    /// The plan has only suspects, and had room for this many.
    pub(crate) suspect_limit: Option<usize>,
}

/// The result of any planner.
pub(crate) trait Planned {
    fn plan_mut(&mut self) -> &mut Plan;
    /// Whether it has found messages, even ones that must be read before they are planned.
    fn has_messages(&self) -> bool;
}

impl Planned for Plan {
    fn plan_mut(&mut self) -> &mut Plan {
        self
    }

    fn has_messages(&self) -> bool {
        self.messages > 0 || self.unknown
    }
}

/// Maximum entries scanned per queue and call. The next call continues after them.
const MAX_ENTRIES_SCANNED: usize = 1024;
/// A plan that sets this many messages aside scans no further queue.
const MAX_SET_ASIDE: usize = 4096;
/// Maximum queues from which one command takes new messages.
pub(super) const MAX_QUEUES_PER_COMMAND: usize = 256;
// A redelivery may add a queue.
const _: () = assert!(MAX_QUEUES_PER_COMMAND + BULK_RECEIVE_BATCH <= Pop::MAX_PICKS);

/// Plans one receive. An empty plan means that no message is available.
pub(crate) fn plan(
    queues: &impl Queues,
    reserved: &ReservedOffsets,
    pick_request: &PickRequest<'_>,
) -> Result<Plan, Error> {
    let mut plan = Plan { by_priority: pick_request.first == HIGHEST_FIRST, ..Plan::default() };
    // In reverse order of delivery. A retry keeps its priority, so it waits for higher ones.
    let most = pick_request.messages + reserved.redelivery_count();
    let mut overdue = queues.overdue(pick_request.now, most, plan.by_priority)?;
    overdue.reverse();
    if !plan.by_priority {
        plan.take_overdue(&mut overdue, QueueId(0), queues, reserved, pick_request);
    }
    for queue in queues.backlogged(pick_request.first) {
        plan.take_overdue(&mut overdue, queue, queues, reserved, pick_request);
        if plan.full {
            break;
        }
        let from = reserved.fresh_from(queue, queues.next(queue));
        plan.take_fresh(queue, from, queues, pick_request)?;
        plan.more |= plan.picks.len() >= MAX_QUEUES_PER_COMMAND;
        plan.more |= plan.set_aside.values().map(Vec::len).sum::<usize>() >= MAX_SET_ASIDE;
        if plan.more {
            return Ok(plan);
        }
    }
    plan.take_overdue(&mut overdue, QueueId(0), queues, reserved, pick_request);
    Ok(plan)
}

impl Plan {
    pub(crate) fn is_empty(&self) -> bool {
        self.picks.is_empty()
    }

    /// The offsets to reserve while the proposal is in flight.
    pub(crate) fn to_reserve(&self) -> Vec<(QueueId, QueueReservation)> {
        let mark = |pick: &Pick| QueueReservation {
            fresh_to: (pick.from < pick.to).then_some(pick.to),
            again: pick.again.iter().map(|again| again.offset).collect(),
        };
        self.picks.iter().map(|(queue, pick)| (*queue, mark(pick))).collect()
    }

    /// The ranges of a plan that does nothing but skip filtered messages.
    pub(crate) fn only_skips(&self) -> Option<Vec<(QueueId, Range<QueueOffset>)>> {
        let skips = |pick: &Pick| {
            (pick.fresh.is_empty() && pick.again.is_empty() && self.set_aside.is_empty())
                .then_some((pick.queue, pick.from..pick.to))
        };
        self.picks.values().map(skips).collect()
    }

    /// Takes the picks for the command.
    pub(crate) fn take_picks(&mut self) -> Vec<Pick> {
        std::mem::take(&mut self.picks).into_values().collect()
    }

    /// Pops redeliveries from the end of `overdue` while their queue is `lowest` or higher.
    fn take_overdue(
        &mut self,
        overdue: &mut Vec<Overdue>,
        lowest: QueueId,
        queues: &impl Queues,
        reserved: &ReservedOffsets,
        pick_request: &PickRequest<'_>,
    ) {
        while let Some(next) = overdue.pop_if(|next| !self.full && next.queue >= lowest) {
            let Overdue { queue, entry, delivery } = next;
            if !reserved.is_redelivery_reserved(queue, entry.offset)
                && self.add(queue, &entry, pick_request)
            {
                let again = Redelivery { offset: entry.offset, delivery };
                self.pick(queue, queues.next(queue)).again.push(again);
            }
        }
    }

    /// Returns the queue's pick, created with an empty range at `at` if it is missing.
    fn pick(&mut self, queue: QueueId, at: QueueOffset) -> &mut Pick {
        self.picks.entry(queue).or_insert_with(|| Pick {
            queue,
            from: at,
            to: at,
            fresh: Vec::new(),
            again: Vec::new(),
        })
    }

    fn take_fresh(
        &mut self,
        queue: QueueId,
        from: QueueOffset,
        queues: &impl Queues,
        pick_request: &PickRequest<'_>,
    ) -> Result<(), Error> {
        let most = if pick_request.filter_state.takes_all() {
            pick_request.messages - self.messages
        } else {
            MAX_ENTRIES_SCANNED
        };
        let mut to = queues.skipped_to(queue, from);
        let mut fresh = Vec::new();
        let entries = queues.entries(queue, to, most)?;
        self.more |= entries.len() == MAX_ENTRIES_SCANNED;
        for entry in entries {
            if self.full {
                break;
            }
            match pick_request.filter_state.verdict(entry.message(queue), entry.tag_hash) {
                Verdict::Unwanted => (),
                Verdict::ForOtherMember => {
                    self.set_aside.entry(queue).or_default().push(entry.offset);
                }
                Verdict::Wanted => {
                    if !self.add(queue, &entry, pick_request) {
                        break;
                    }
                    fresh.push(entry.offset);
                }
                // Later messages must not overtake this one.
                Verdict::Unknown => {
                    self.unknown = true;
                    self.more = true;
                    break;
                }
            }
            to = entry.offset.next();
        }
        if from < to {
            let pick = self.pick(queue, from);
            pick.from = from;
            pick.to = to;
            pick.fresh = fresh;
        }
        Ok(())
    }

    /// Counts a message, or returns false and ends the batch if it does not fit.
    pub(crate) fn add(
        &mut self,
        queue: QueueId,
        entry: &Entry,
        pick_request: &PickRequest<'_>,
    ) -> bool {
        if self.messages > 0 && self.bytes + u64::from(entry.len) > pick_request.bytes {
            self.full = true;
            self.more = true;
            return false;
        }
        self.messages += 1;
        self.bytes += u64::from(entry.len);
        self.full = self.messages >= pick_request.messages || self.bytes >= pick_request.bytes;
        self.more |= self.full;
        self.stamps.insert((queue, entry.offset), entry.stamp);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::operations::delivery::pop::filter_state::Verdicts;
    use crate::operations::delivery::pop::reservations::ReservationTable;
    use crate::operations::messages::WantedBy;

    /// Two queues of messages whose tag hash is their offset modulo 3.
    struct Fake {
        lengths: [u64; 2],
        next: [u64; 2],
        overdue: Vec<(u32, u64)>,
    }

    fn entry(offset: u64) -> Entry {
        let stamp = Timestamp(1000 + offset);
        let position = LogOffset(1000 + offset);
        Entry { offset: QueueOffset(offset), position, len: 100, tag_hash: offset % 3, stamp }
    }

    impl Queues for Fake {
        fn backlogged(&self, first: QueueId) -> Box<dyn Iterator<Item = QueueId> + '_> {
            let order = (0..2).map(move |step| (first.0 + step) % 2);
            let behind = |queue: &u32| {
                let place = *queue as usize;
                self.next[place] < self.lengths[place]
            };
            Box::new(order.filter(behind).map(QueueId))
        }

        fn next(&self, queue: QueueId) -> QueueOffset {
            QueueOffset(self.next[queue.0 as usize])
        }

        fn entries(
            &self,
            queue: QueueId,
            from: QueueOffset,
            most: usize,
        ) -> Result<Vec<Entry>, Error> {
            Ok((from.0..self.lengths[queue.0 as usize]).take(most).map(entry).collect())
        }

        fn overdue(&self, _: Timestamp, most: usize, _: bool) -> Result<Vec<Overdue>, Error> {
            let overdue = |(queue, at): &(u32, u64)| Overdue {
                queue: QueueId(*queue),
                entry: entry(*at),
                delivery: 7,
            };
            Ok(self.overdue.iter().map(overdue).take(most).collect())
        }
    }

    fn pick_request(messages: usize) -> PickRequest<'static> {
        PickRequest {
            one_per_block: false,
            first: QueueId(0),
            messages,
            bytes: u64::MAX,
            filter_state: FilterState::All,
            now: Timestamp(0),
        }
    }

    fn offsets(pick: &Pick) -> Vec<u64> {
        pick.fresh.iter().map(|offset| offset.0).collect()
    }

    fn run_plan(
        queues: &Fake,
        reserved: &ReservedOffsets,
        pick_request: &PickRequest<'_>,
    ) -> (Plan, Vec<Pick>) {
        let mut plan = plan(queues, reserved, pick_request).expect("readable");
        let picks = plan.take_picks();
        (plan, picks)
    }

    #[test]
    fn a_batch_is_filled_from_queue_after_queue() {
        let queues = Fake { lengths: [3, 9], next: [1, 0], overdue: Vec::new() };
        let (plan, picks) = run_plan(&queues, &ReservedOffsets::default(), &pick_request(4));
        assert_eq!(plan.messages, 4);
        assert!(plan.full);
        assert_eq!(offsets(&picks[0]), [1, 2]);
        assert_eq!(offsets(&picks[1]), [0, 1]);
        assert_eq!(picks[1].to, QueueOffset(2));
        assert_eq!(plan.stamps[&(QueueId(0), QueueOffset(2))], Timestamp(1002));
    }

    #[test]
    fn the_queue_asked_for_comes_first_and_the_others_after_it() {
        let queues = Fake { lengths: [5, 1], next: [0, 0], overdue: Vec::new() };
        let (_, picks) = run_plan(
            &queues,
            &ReservedOffsets::default(),
            &PickRequest { first: QueueId(1), ..pick_request(3) },
        );
        assert_eq!(offsets(&picks[1]), [0], "all of queue 1");
        assert_eq!(offsets(&picks[0]), [0, 1], "and of queue 0 what there was room for");
    }

    #[test]
    fn what_the_filter_does_not_want_is_part_of_the_range() {
        let queues = Fake { lengths: [7, 0], next: [0, 0], overdue: Vec::new() };
        let pick_request =
            PickRequest { filter_state: FilterState::Tags(&[2]), ..pick_request(10) };
        let (plan, picks) = run_plan(&queues, &ReservedOffsets::default(), &pick_request);
        assert_eq!(offsets(&picks[0]), [2, 5]);
        assert_eq!((picks[0].from.0, picks[0].to.0), (0, 7));
        assert!(!plan.full);
    }

    #[test]
    fn an_unfiltered_message_is_neither_delivered_nor_skipped() {
        let queues = Fake { lengths: [7, 0], next: [0, 0], overdue: Vec::new() };
        let mut verdicts = Verdicts::default();
        let entries = queues.entries(QueueId(0), QueueOffset(0), 7).unwrap();
        for (index, wanted) in [(0, WantedBy::Reader), (1, WantedBy::Nobody), (3, WantedBy::Reader)]
        {
            verdicts.add(entries[index].message(QueueId(0)), wanted);
        }
        let pick_request =
            PickRequest { filter_state: FilterState::Evaluated(&verdicts), ..pick_request(10) };
        let (plan, picks) = run_plan(&queues, &ReservedOffsets::default(), &pick_request);
        assert_eq!(offsets(&picks[0]), [0]);
        assert_eq!((picks[0].from.0, picks[0].to.0), (0, 2));
        assert!(plan.unknown && plan.more && !plan.full);

        let queues = Fake { next: [2, 0], ..queues };
        let (plan, picks) = run_plan(&queues, &ReservedOffsets::default(), &pick_request);
        assert!(plan.unknown && picks.is_empty());
    }

    #[test]
    fn repeats_come_first_unless_somebody_proposed_them() {
        let queues = Fake { lengths: [9, 0], next: [6, 0], overdue: vec![(0, 3), (0, 4)] };
        let table = Arc::<ReservationTable>::default();
        let to_reserve =
            QueueReservation { fresh_to: Some(QueueOffset(8)), again: vec![QueueOffset(3)] };
        let _held = table.reserve(&mut table.lock(), vec![(QueueId(0), to_reserve)]);
        let (_, picks) = run_plan(&queues, &table.lock(), &pick_request(10));
        assert_eq!(picks[0].again, [Redelivery { offset: QueueOffset(4), delivery: 7 }]);
        assert_eq!(offsets(&picks[0]), [8], "behind what is proposed");
    }

    #[test]
    fn a_full_batch_of_repeats_takes_nothing_new() {
        let queues = Fake { lengths: [9, 0], next: [6, 0], overdue: vec![(0, 3), (0, 4)] };
        let (plan, picks) = run_plan(&queues, &ReservedOffsets::default(), &pick_request(2));
        assert!(plan.full);
        assert_eq!(picks[0].again.len(), 2);
        assert!(picks[0].fresh.is_empty() && picks[0].from == picks[0].to);
    }

    #[test]
    fn only_a_single_message_may_exceed_the_bytes() {
        let queues = Fake { lengths: [9, 9], next: [0, 0], overdue: Vec::new() };
        for (bytes, messages) in [(50, 1), (199, 1), (200, 2)] {
            let (plan, picks) = run_plan(
                &queues,
                &ReservedOffsets::default(),
                &PickRequest { bytes, ..pick_request(10) },
            );
            assert_eq!((plan.messages as u64, picks[0].to.0), (messages, messages));
            assert!(plan.full);
        }
    }

    #[test]
    fn an_empty_topic_gives_an_empty_plan() {
        let queues = Fake { lengths: [2, 0], next: [2, 0], overdue: Vec::new() };
        assert!(
            plan(&queues, &ReservedOffsets::default(), &pick_request(1))
                .expect("readable")
                .is_empty()
        );
    }
}
