//! Reservations for the deliveries that this leader has proposed and whose outcome is pending.
//!
//! Two receive calls that scan one queue concurrently would both propose its first messages, and
//! one would get nothing. So each reserves the offsets it proposes, and the next starts after them.
//! Reservations are volatile and only an optimisation: the state machine decides what is granted
//! when it applies the proposal.
//!
//! Invariant: offsets stay reserved as long as their [`Reservation`] lives.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex, MutexGuard},
};

use proto::{QueueId, QueueOffset};

use super::long_poll::Place;

/// The reservations of all consumer groups and topics.
#[derive(Debug, Default)]
pub struct Lanes {
    lanes: Mutex<HashMap<Place, Arc<Lane>>>,
}

/// The reservations of one consumer group in one topic.
#[derive(Debug, Default)]
pub struct Lane {
    marks: Mutex<Marks>,
}

/// The reserved offsets, and the queue at which the next call starts.
#[derive(Debug, Default)]
pub struct Marks {
    queues: BTreeMap<QueueId, QueueMarks>,
    turn: u32,
}

#[derive(Debug, Default)]
struct QueueMarks {
    /// All earlier offsets are proposed. `None`: start at the group's own progress.
    fresh_to: Option<QueueOffset>,
    again: BTreeSet<QueueOffset>,
    pending: usize,
}

/// Offsets to reserve in one queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Marked {
    /// End of the range of new messages; `None` when the proposal takes none.
    pub fresh_to: Option<QueueOffset>,
    /// Offsets to redeliver.
    pub again: Vec<QueueOffset>,
}

/// Holds offsets reserved until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    lane: Arc<Lane>,
    marked: Vec<(QueueId, Marked)>,
    kept: bool,
}

impl Lanes {
    /// Returns the reservations of a subscription.
    pub fn at(&self, place: &Place) -> Arc<Lane> {
        let mut lanes = self.lanes.lock().expect("no holder panics");
        if let Some(lane) = lanes.get(place) {
            return Arc::clone(lane);
        }
        let lane = Arc::<Lane>::default();
        lanes.insert(place.clone(), Arc::clone(&lane));
        lane
    }

    /// Clears everything on loss of leadership. Live reservations keep their own state.
    pub fn clear(&self) {
        self.lanes.lock().expect("no holder panics").clear();
    }
}

impl Lane {
    /// Locks the reservations. Planning and reserving must happen under the same lock.
    pub fn lock(&self) -> MutexGuard<'_, Marks> {
        self.marks.lock().expect("no holder panics")
    }

    /// Reserves the offsets that were planned while `marks`, the guard of `self`, was held.
    pub fn reserve(
        self: &Arc<Self>,
        marks: &mut Marks,
        marked: Vec<(QueueId, Marked)>,
    ) -> Reservation {
        for (queue, what) in &marked {
            let queue = marks.queues.entry(*queue).or_default();
            queue.pending += 1;
            queue.fresh_to = what.fresh_to.max(queue.fresh_to);
            queue.again.extend(&what.again);
        }
        Reservation { lane: Arc::clone(self), marked, kept: false }
    }
}

impl Marks {
    /// The first offset of the queue that is neither delivered nor proposed, given the group's
    /// progress.
    pub fn fresh_from(&self, queue: QueueId, next: QueueOffset) -> QueueOffset {
        let marked = self.queues.get(&queue).and_then(|marks| marks.fresh_to);
        marked.map_or(next, |to| to.max(next))
    }

    /// Whether a redelivery of this offset is already proposed.
    pub fn is_marked_again(&self, queue: QueueId, offset: QueueOffset) -> bool {
        self.queues.get(&queue).is_some_and(|marks| marks.again.contains(&offset))
    }

    /// Whether a proposal for the queue is in flight.
    pub fn is_pending(&self, queue: QueueId) -> bool {
        self.queues.contains_key(&queue)
    }

    /// Number of reserved redeliveries.
    pub fn again_count(&self) -> usize {
        self.queues.values().map(|marks| marks.again.len()).sum()
    }

    /// Advances the round-robin counter that selects the first queue to scan.
    pub fn next_turn(&mut self) -> u32 {
        self.turn = self.turn.wrapping_add(1);
        self.turn
    }
}

impl Reservation {
    /// Records that the whole proposal was granted: the group's progress has passed the reserved
    /// offsets, so calls that started after them skipped nothing.
    pub fn fulfilled(mut self) {
        self.kept = true;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut marks = self.lane.lock();
        for (id, what) in &self.marked {
            let Some(queue) = marks.queues.get_mut(id) else { continue };
            queue.pending -= 1;
            for offset in &what.again {
                queue.again.remove(offset);
            }
            if queue.pending == 0 {
                marks.queues.remove(id);
            } else if !self.kept {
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

    fn fresh(to: u64) -> Vec<(QueueId, Marked)> {
        vec![(QUEUE, Marked { fresh_to: Some(QueueOffset(to)), again: Vec::new() })]
    }

    fn lane() -> Arc<Lane> {
        let place = Place { group: "g".parse().expect("ok"), topic: "t".parse().expect("ok") };
        Lanes::default().at(&place)
    }

    fn from(lane: &Lane, next: u64) -> u64 {
        lane.lock().fresh_from(QUEUE, QueueOffset(next)).0
    }

    #[test]
    fn the_next_call_looks_behind_what_is_proposed() {
        let lane = lane();
        let first = lane.reserve(&mut lane.lock(), fresh(32));
        assert_eq!(from(&lane, 0), 32);
        let second = lane.reserve(&mut lane.lock(), fresh(64));
        assert_eq!(from(&lane, 0), 64);
        first.fulfilled();
        assert_eq!(from(&lane, 32), 64);
        second.fulfilled();
        assert_eq!(from(&lane, 64), 64);
    }

    #[test]
    fn what_was_not_granted_is_looked_at_again() {
        let lane = lane();
        let first = lane.reserve(&mut lane.lock(), fresh(32));
        let _second = lane.reserve(&mut lane.lock(), fresh(64));
        drop(first);
        assert_eq!(from(&lane, 0), 0);
    }

    #[test]
    fn a_repeat_is_proposed_once_at_a_time() {
        let lane = lane();
        let marked = Marked { fresh_to: None, again: vec![QueueOffset(5)] };
        let held = lane.reserve(&mut lane.lock(), vec![(QUEUE, marked)]);
        assert!(lane.lock().is_marked_again(QUEUE, QueueOffset(5)));
        assert_eq!(from(&lane, 9), 9, "repeats do not move the start of what is new");
        drop(held);
        assert!(!lane.lock().is_marked_again(QUEUE, QueueOffset(5)));
    }
}
