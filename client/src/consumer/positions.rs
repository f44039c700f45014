//! A pull consumer's read and commit positions. No I/O.

use std::collections::{BTreeMap, HashSet};

use crate::{FilterExpression, MessageQueue, route::RoutedQueue};

/// The state of one assigned queue.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct QueueState {
    pub(super) routed: RoutedQueue,
    pub(super) filter: FilterExpression,
    /// The offset of the next pull; `None` until it has been looked up.
    pub(super) next: Option<i64>,
    /// Messages below this offset were delivered to the application.
    delivered: Option<i64>,
    committed: Option<i64>,
    /// [`Positions::seeks`] at this queue's last seek. Responses to earlier pulls are discarded.
    pub(super) seeks: u64,
    /// The application has chosen `next`, and the server has not been told.
    pub(super) is_unannounced: bool,
}

/// The queues of one consumer, read round-robin.
#[derive(Debug, Default)]
pub(super) struct Positions {
    queues: BTreeMap<MessageQueue, QueueState>,
    paused: HashSet<MessageQueue>,
    last: Option<MessageQueue>,
    /// Incremented by seeks, resets and unassignments, so that a pull from before a queue was
    /// unassigned is stale when the queue is assigned again.
    seeks: u64,
}

impl Positions {
    /// Sets the assigned queues of a topic. Those that remain assigned keep their position.
    pub(super) fn assign(
        &mut self,
        topic: &str,
        routed: &[RoutedQueue],
        filter: &FilterExpression,
    ) {
        self.retain(|queue| {
            queue.topic() != topic || routed.iter().any(|routed| routed.queue == *queue)
        });
        for routed in routed {
            let state = self.queues.entry(routed.queue.clone()).or_insert_with(|| QueueState {
                routed: routed.clone(),
                filter: filter.clone(),
                next: None,
                delivered: None,
                committed: None,
                seeks: self.seeks,
                is_unannounced: false,
            });
            state.routed = routed.clone();
            state.filter = filter.clone();
        }
    }

    pub(super) fn forget_topic(&mut self, topic: &str) {
        self.retain(|queue| queue.topic() != topic);
    }

    fn retain(&mut self, stays: impl Fn(&MessageQueue) -> bool) {
        let before = self.queues.len();
        self.queues.retain(|queue, _| stays(queue));
        if self.queues.len() < before {
            self.seeks += 1;
        }
    }

    pub(super) fn get(&self, queue: &MessageQueue) -> Option<&QueueState> {
        self.queues.get(queue)
    }

    pub(super) fn queues(&self) -> Vec<MessageQueue> {
        self.queues.keys().cloned().collect()
    }

    pub(super) fn pause(&mut self, queue: &MessageQueue) {
        self.paused.insert(queue.clone());
    }

    pub(super) fn resume(&mut self, queue: &MessageQueue) {
        self.paused.remove(queue);
    }

    /// The queues that are not paused, starting after the one that last returned messages.
    pub(super) fn round_robin(&self) -> Vec<QueueState> {
        let wanted = |queue: &&MessageQueue| !self.paused.contains(*queue);
        let mut all: Vec<&MessageQueue> = self.queues.keys().filter(wanted).collect();
        let after = all.partition_point(|queue| Some(*queue) <= self.last.as_ref());
        all.rotate_left(after);
        all.into_iter().filter_map(|queue| self.queues.get(queue).cloned()).collect()
    }

    /// Sets the initial offset after its lookup, unless a seek happened meanwhile.
    pub(super) fn set_initial(&mut self, queue: &MessageQueue, seeks: u64, offset: i64) {
        if let Some(state) = self.queues.get_mut(queue)
            && state.seeks == seeks
        {
            state.next = Some(offset);
        }
    }

    /// Advances to `next`, and returns whether the messages may be delivered: not if a seek or an
    /// unassignment happened since the pull began.
    pub(super) fn advance(&mut self, queue: &MessageQueue, seeks: u64, next: i64) -> bool {
        let Some(state) = self.queues.get_mut(queue) else { return false };
        if state.seeks != seeks {
            return false;
        }
        state.next = Some(next);
        state.delivered = Some(next);
        self.last = Some(queue.clone());
        true
    }

    /// Moves the position and discards uncommitted progress. Returns whether the queue is assigned.
    pub(super) fn seek(&mut self, queue: &MessageQueue, offset: Option<i64>) -> bool {
        let Some(state) = self.queues.get_mut(queue) else { return false };
        state.next = offset;
        state.delivered = offset;
        state.is_unannounced = offset.is_some();
        state.committed = None;
        self.seeks += 1;
        state.seeks = self.seeks;
        true
    }

    pub(super) fn set_announced(&mut self, queue: &MessageQueue) {
        if let Some(state) = self.queues.get_mut(queue) {
            state.is_unannounced = false;
        }
    }

    /// Moves to the offset that the server gave for an out-of-range pull, and discards uncommitted
    /// progress. Does nothing if a seek happened meanwhile.
    pub(super) fn reset(&mut self, queue: &MessageQueue, seeks: u64, offset: i64) {
        if let Some(state) = self.queues.get_mut(queue)
            && state.seeks == seeks
        {
            state.next = Some(offset);
            state.delivered = None;
            state.committed = None;
            self.seeks += 1;
            state.seeks = self.seeks;
        }
    }

    /// The offsets that were delivered but not committed.
    pub(super) fn uncommitted(&self) -> Vec<(RoutedQueue, i64)> {
        let uncommitted_offset = |state: &QueueState| {
            let delivered = state.delivered?;
            (state.committed != Some(delivered)).then(|| (state.routed.clone(), delivered))
        };
        self.queues.values().filter_map(uncommitted_offset).collect()
    }

    pub(super) fn committed(&mut self, queue: &MessageQueue, offset: i64) {
        if let Some(state) = self.queues.get_mut(queue) {
            state.committed = Some(offset);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(id: i32) -> MessageQueue {
        MessageQueue::new("t", "a", id)
    }

    fn positions(ids: &[i32]) -> Positions {
        let mut positions = Positions::default();
        assign(&mut positions, ids);
        positions
    }

    fn assign(positions: &mut Positions, ids: &[i32]) {
        let address: crate::address::Address = "h:1".parse().unwrap();
        let routed: Vec<_> = ids
            .iter()
            .map(|id| RoutedQueue { queue: queue(*id), address: address.clone() })
            .collect();
        positions.assign("t", &routed, &FilterExpression::all());
    }

    fn turns(positions: &Positions) -> Vec<i32> {
        positions.round_robin().iter().map(|state| state.routed.queue.id()).collect()
    }

    fn uncommitted(positions: &Positions) -> Vec<(i32, i64)> {
        let all = positions.uncommitted();
        all.iter().map(|(routed, offset)| (routed.queue.id(), *offset)).collect()
    }

    #[test]
    fn queues_take_turns_and_paused_ones_wait() {
        let mut positions = positions(&[0, 1, 2]);
        assert_eq!(turns(&positions), [0, 1, 2]);
        assert!(positions.advance(&queue(1), 0, 5));
        assert_eq!(turns(&positions), [2, 0, 1]);
        positions.pause(&queue(0));
        assert_eq!(turns(&positions), [2, 1]);
        positions.resume(&queue(0));
        assert_eq!(turns(&positions), [2, 0, 1]);
    }

    #[test]
    fn only_what_was_handed_out_is_committed_and_once() {
        let mut positions = positions(&[0, 1]);
        positions.set_initial(&queue(0), 0, 3);
        assert_eq!(uncommitted(&positions), []);
        positions.advance(&queue(0), 0, 5);
        assert_eq!(uncommitted(&positions), [(0, 5)]);
        positions.committed(&queue(0), 5);
        assert_eq!(uncommitted(&positions), []);
        positions.advance(&queue(0), 0, 6);
        assert_eq!(uncommitted(&positions), [(0, 6)]);
    }

    #[test]
    fn a_seek_overrules_a_pull_that_began_before() {
        let mut positions = positions(&[0]);
        assert!(positions.seek(&queue(0), Some(100)));
        assert!(!positions.advance(&queue(0), 0, 5), "answered too late");
        positions.set_initial(&queue(0), 0, 7);
        assert_eq!(positions.get(&queue(0)).unwrap().next, Some(100));
        assert!(positions.advance(&queue(0), 1, 101));
        assert!(!positions.seek(&queue(9), Some(1)), "not ours");
    }

    #[test]
    fn a_reset_forgets_what_was_handed_out() {
        let mut positions = positions(&[0]);
        positions.advance(&queue(0), 0, 5);
        positions.reset(&queue(0), 0, 2);
        assert_eq!(uncommitted(&positions), [], "a commit would undo the reset");
        assert_eq!(positions.get(&queue(0)).unwrap().next, Some(2));
    }

    #[test]
    fn a_queue_that_stays_keeps_its_place_and_one_that_goes_loses_it() {
        let mut positions = positions(&[0, 1]);
        positions.advance(&queue(0), 0, 5);
        positions.advance(&queue(1), 0, 6);
        assign(&mut positions, &[1, 2]);
        assert_eq!(uncommitted(&positions), [(1, 6)]);
        assert!(!positions.advance(&queue(0), 0, 7), "somebody else reads it now");
        assign(&mut positions, &[0, 1]);
        assert_eq!(positions.get(&queue(0)).unwrap().next, None, "looked up again");
        assert!(!positions.advance(&queue(0), 0, 7), "read before it was somebody else's");
        positions.forget_topic("t");
        assert!(positions.queues().is_empty());
    }
}
