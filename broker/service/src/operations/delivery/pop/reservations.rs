//! Reservations for the deliveries that this leader has proposed and whose outcome is pending.
//!
//! Two receive calls that scan one queue concurrently would both propose its first messages, and
//! one would get nothing. So each reserves the offsets it proposes, and the next starts after them.
//! Reservations are volatile and only an optimisation: the state machine decides what is granted
//! when it applies the proposal.
//!
//! Invariant: offsets stay reserved as long as their [`Reservation`] lives.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use proto::{QueueId, QueueOffset};

use crate::operations::clients::Names;
use crate::operations::delivery::plan::survivals::Survivals;
use crate::operations::delivery::plan::suspects::Course;
use crate::replica::SubscriptionKey;

/// The reservations of all consumer groups and topics.
#[derive(Debug, Default)]
pub struct Reservations {
    reservations: Mutex<HashMap<SubscriptionKey, Arc<ReservationTable>>>,
}

/// The reservations of one consumer group in one topic.
#[derive(Debug, Default)]
pub struct ReservationTable {
    reserved: Mutex<ReservedOffsets>,
}

/// The reserved offsets, the queue at which the next call starts, and what is known of the consumers.
#[derive(Debug, Default)]
pub struct ReservedOffsets {
    queues: BTreeMap<QueueId, ReservedQueue>,
    turn: u32,
    pub(crate) course: Course,
    pub(crate) survivals: Survivals,
    /// The invisible duration of the last classic pop.
    pub(crate) classic_invisible: Option<Duration>,
}

#[derive(Debug, Default)]
struct ReservedQueue {
    /// All earlier offsets are proposed. `None`: start at the group's own progress.
    fresh_to: Option<QueueOffset>,
    again: BTreeSet<QueueOffset>,
    pending: usize,
}

/// Offsets to reserve in one queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueReservation {
    /// End of the range of new messages; `None` when the proposal takes none.
    pub fresh_to: Option<QueueOffset>,
    /// Offsets to redeliver.
    pub again: Vec<QueueOffset>,
}

/// Holds offsets reserved until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    table: Arc<ReservationTable>,
    to_reserve: Vec<(QueueId, QueueReservation)>,
    is_fulfilled: bool,
}

impl Reservations {
    /// Returns the reservations of a subscription.
    pub fn at(&self, subscription: &SubscriptionKey) -> Arc<ReservationTable> {
        let mut reservations = self.reservations.lock();
        if let Some(table) = reservations.get(subscription) {
            return Arc::clone(table);
        }
        let table = Arc::<ReservationTable>::default();
        reservations.insert(subscription.clone(), Arc::clone(&table));
        table
    }

    /// `None` if this leader has had no classic pop of the subscription.
    pub(crate) fn classic_invisible(&self, subscription: &SubscriptionKey) -> Option<Duration> {
        let table = Arc::clone(self.reservations.lock().get(subscription)?);
        table.lock().classic_invisible
    }

    /// Drops the tables of other topics and consumer groups, unless a call is using them.
    pub(crate) fn retain(&self, names: &Names) {
        self.reservations.lock().retain(|subscription, table| {
            Arc::strong_count(table) > 1 || names.has_both(&subscription.group, &subscription.topic)
        });
    }

    /// Clears everything on loss of leadership. Live reservations keep their own state.
    pub fn clear(&self) {
        self.reservations.lock().clear();
    }
}

impl ReservationTable {
    /// Locks the reservations. Planning and reserving must happen under the same lock.
    pub fn lock(&self) -> MutexGuard<'_, ReservedOffsets> {
        self.reserved.lock()
    }

    /// Reserves the offsets that were planned while `reserved`, the guard of `self`, was held.
    pub fn reserve(
        self: &Arc<Self>,
        reserved: &mut ReservedOffsets,
        to_reserve: Vec<(QueueId, QueueReservation)>,
    ) -> Reservation {
        for (queue, what) in &to_reserve {
            let queue = reserved.queues.entry(*queue).or_default();
            queue.pending += 1;
            queue.fresh_to = what.fresh_to.max(queue.fresh_to);
            queue.again.extend(&what.again);
        }
        Reservation { table: Arc::clone(self), to_reserve, is_fulfilled: false }
    }
}

impl ReservedOffsets {
    /// The first offset of the queue that is neither delivered nor proposed, given the group's
    /// progress.
    pub(crate) fn fresh_from(&self, queue: QueueId, next: QueueOffset) -> QueueOffset {
        let to_reserve = self.queues.get(&queue).and_then(|reserved| reserved.fresh_to);
        to_reserve.map_or(next, |to| to.max(next))
    }

    /// Whether a redelivery of this offset is already proposed.
    pub(crate) fn is_redelivery_reserved(&self, queue: QueueId, offset: QueueOffset) -> bool {
        self.queues.get(&queue).is_some_and(|reserved| reserved.again.contains(&offset))
    }

    /// Whether a proposal for the queue is in flight.
    pub fn is_pending(&self, queue: QueueId) -> bool {
        self.queues.contains_key(&queue)
    }

    /// The course through the suspects, together with [`Self::is_pending`].
    pub(super) fn course_and_pending(
        &mut self,
    ) -> (&mut Course, impl Fn(QueueId) -> bool + use<'_>) {
        let queues = &self.queues;
        (&mut self.course, |queue| queues.contains_key(&queue))
    }

    /// Number of reserved redeliveries.
    pub(crate) fn redelivery_count(&self) -> usize {
        self.queues.values().map(|reserved| reserved.again.len()).sum()
    }

    /// Advances the round-robin counter that selects the first queue to scan.
    pub(crate) fn next_turn(&mut self) -> u32 {
        self.turn = self.turn.wrapping_add(1);
        self.turn
    }
}

impl Reservation {
    /// Records that the whole proposal was granted: the group's progress has passed the reserved
    /// offsets, so calls that started after them skipped nothing.
    pub(crate) fn fulfilled(mut self) {
        self.is_fulfilled = true;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut reserved = self.table.lock();
        for (id, what) in &self.to_reserve {
            let Some(queue) = reserved.queues.get_mut(id) else { continue };
            queue.pending -= 1;
            for offset in &what.again {
                queue.again.remove(offset);
            }
            if queue.pending == 0 {
                reserved.queues.remove(id);
            } else if !self.is_fulfilled {
                // Offsets that were not granted must be scanned again, although other calls started
                // after them.
                queue.fresh_to = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUEUE: QueueId = QueueId(0);

    fn fresh(to: u64) -> Vec<(QueueId, QueueReservation)> {
        vec![(QUEUE, QueueReservation { fresh_to: Some(QueueOffset(to)), again: Vec::new() })]
    }

    fn table() -> Arc<ReservationTable> {
        let subscription =
            SubscriptionKey { group: "g".parse().expect("ok"), topic: "t".parse().expect("ok") };
        Reservations::default().at(&subscription)
    }

    fn from(table: &ReservationTable, next: u64) -> u64 {
        table.lock().fresh_from(QUEUE, QueueOffset(next)).0
    }

    #[test]
    fn the_table_of_a_deleted_subscription_goes_once_no_call_uses_it() {
        let subscription =
            SubscriptionKey { group: "g".parse().expect("ok"), topic: "t".parse().expect("ok") };
        let all = Reservations::default();
        let tables_left = || {
            all.retain(&Names::default());
            all.reservations.lock().len()
        };
        let in_use = all.at(&subscription);
        assert_eq!(tables_left(), 1);
        drop(in_use);
        assert_eq!(tables_left(), 0);
    }

    #[test]
    fn the_next_call_looks_behind_what_is_proposed() {
        let table = table();
        let first = table.reserve(&mut table.lock(), fresh(32));
        assert_eq!(from(&table, 0), 32);
        let second = table.reserve(&mut table.lock(), fresh(64));
        assert_eq!(from(&table, 0), 64);
        first.fulfilled();
        assert_eq!(from(&table, 32), 64);
        second.fulfilled();
        assert_eq!(from(&table, 64), 64);
    }

    #[test]
    fn what_was_not_granted_is_looked_at_again() {
        let table = table();
        let first = table.reserve(&mut table.lock(), fresh(32));
        let _second = table.reserve(&mut table.lock(), fresh(64));
        drop(first);
        assert_eq!(from(&table, 0), 0);
    }

    #[test]
    fn a_repeat_is_proposed_once_at_a_time() {
        let table = table();
        let to_reserve = QueueReservation { fresh_to: None, again: vec![QueueOffset(5)] };
        let held = table.reserve(&mut table.lock(), vec![(QUEUE, to_reserve)]);
        assert!(table.lock().is_redelivery_reserved(QUEUE, QueueOffset(5)));
        assert_eq!(from(&table, 9), 9, "repeats do not move the start of what is new");
        drop(held);
        assert!(!table.lock().is_redelivery_reserved(QUEUE, QueueOffset(5)));
    }
}
