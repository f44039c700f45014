//! Batching by back-pressure: messages that arrive while the in-flight limit is reached share the
//! next batch. No I/O.
//!
//! Messages that may share a request wait in one lane. An ordered lane has one batch in flight at a
//! time; other lanes have as many as the limit allows.

use std::collections::{HashMap, VecDeque};

use super::selector::QueueChoice;

/// The key of messages that may share a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Lane {
    pub(super) topic: String,
    pub(super) queue: QueueChoice,
    /// Set for ordered messages.
    pub(super) message_group: Option<String>,
    /// A request has one priority.
    pub(super) priority: Option<u32>,
}

/// Limits on batches.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchLimits {
    /// Maximum number of messages per batch.
    pub(super) messages: usize,
    /// Maximum bytes per batch, unless its first message is larger.
    pub(super) bytes: usize,
    /// Maximum number of batches in flight.
    pub(super) in_flight: usize,
}

#[derive(Debug)]
struct LaneQueue<T> {
    items: VecDeque<(T, usize)>,
    in_flight: usize,
    /// Whether the lane is in [`Lanes::ready`].
    listed: bool,
}

#[derive(Debug)]
pub(super) struct Lanes<T> {
    limits: BatchLimits,
    lanes: HashMap<Lane, LaneQueue<T>>,
    ready: VecDeque<Lane>,
    in_flight: usize,
}

impl<T> Lanes<T> {
    pub(super) fn new(limits: BatchLimits) -> Self {
        Self { limits, lanes: HashMap::new(), ready: VecDeque::new(), in_flight: 0 }
    }

    /// Queues an item of size `bytes`.
    pub(super) fn push(&mut self, lane: Lane, item: T, bytes: usize) {
        if let Some(waiting) = self.lanes.get_mut(&lane) {
            waiting.items.push_back((item, bytes));
            Self::list(&mut self.ready, lane, waiting);
            return;
        }
        let items = VecDeque::from([(item, bytes)]);
        self.ready.push_back(lane.clone());
        self.lanes.insert(lane, LaneQueue { items, in_flight: 0, listed: true });
    }

    fn list(ready: &mut VecDeque<Lane>, lane: Lane, waiting: &mut LaneQueue<T>) {
        let blocked = lane.message_group.is_some() && waiting.in_flight > 0;
        if !waiting.listed && !blocked && !waiting.items.is_empty() {
            waiting.listed = true;
            ready.push_back(lane);
        }
    }

    /// Takes the next batch, if the in-flight limit allows. Call [`Self::done`] when it completes.
    pub(super) fn next(&mut self) -> Option<(Lane, Vec<T>)> {
        if self.in_flight >= self.limits.in_flight {
            return None;
        }
        let lane = self.ready.pop_front()?;
        let waiting = self.lanes.get_mut(&lane)?;
        waiting.listed = false;
        let mut batch = Vec::new();
        let mut bytes = 0;
        while let Some((_, size)) = waiting.items.front() {
            let full = batch.len() >= self.limits.messages || bytes + size > self.limits.bytes;
            if full && !batch.is_empty() {
                break;
            }
            bytes += size;
            batch.extend(waiting.items.pop_front().map(|(item, _)| item));
        }
        waiting.in_flight += 1;
        self.in_flight += 1;
        Self::list(&mut self.ready, lane.clone(), waiting);
        Some((lane, batch))
    }

    /// Records that a batch of this lane has succeeded or failed.
    pub(super) fn done(&mut self, lane: &Lane) {
        let Some(waiting) = self.lanes.get_mut(lane) else { return };
        waiting.in_flight = waiting.in_flight.saturating_sub(1);
        self.in_flight = self.in_flight.saturating_sub(1);
        if waiting.items.is_empty() && waiting.in_flight == 0 {
            self.lanes.remove(lane);
        } else {
            Self::list(&mut self.ready, lane.clone(), waiting);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: BatchLimits = BatchLimits { messages: 3, bytes: 100, in_flight: 2 };

    fn lane(picked: usize) -> Lane {
        let queue = QueueChoice { index: picked, fixed: false };
        Lane { topic: "t".into(), queue, message_group: None, priority: None }
    }

    fn group(name: &str) -> Lane {
        Lane { message_group: Some(name.into()), ..lane(0) }
    }

    #[test]
    fn a_lone_message_does_not_wait() {
        let mut lanes = Lanes::new(LIMITS);
        lanes.push(lane(0), 1, 10);
        assert_eq!(lanes.next(), Some((lane(0), vec![1])));
        assert_eq!(lanes.next(), None);
    }

    #[test]
    fn what_arrives_meanwhile_shares_a_batch() {
        let mut lanes = Lanes::new(LIMITS);
        for item in 0..2 {
            lanes.push(lane(0), item, 10);
            assert!(lanes.next().is_some());
        }
        for item in 2..7 {
            lanes.push(lane(0), item, 10);
        }
        assert_eq!(lanes.next(), None, "two are under way");
        lanes.done(&lane(0));
        assert_eq!(lanes.next(), Some((lane(0), vec![2, 3, 4])));
        lanes.done(&lane(0));
        assert_eq!(lanes.next(), Some((lane(0), vec![5, 6])));
    }

    #[test]
    fn a_batch_is_bounded_in_bytes_but_never_empty() {
        let mut lanes = Lanes::new(LIMITS);
        for (item, bytes) in [(1, 500), (2, 60), (3, 40), (4, 1)] {
            lanes.push(lane(0), item, bytes);
        }
        assert_eq!(lanes.next().unwrap().1, [1]);
        assert_eq!(lanes.next().unwrap().1, [2, 3]);
    }

    #[test]
    fn an_ordered_lane_has_one_batch_under_way() {
        let mut lanes = Lanes::new(LIMITS);
        lanes.push(group("g"), 1, 1);
        assert_eq!(lanes.next(), Some((group("g"), vec![1])));
        lanes.push(group("g"), 2, 1);
        lanes.push(group("g"), 3, 1);
        assert_eq!(lanes.next(), None);
        lanes.push(group("h"), 4, 1);
        assert_eq!(lanes.next(), Some((group("h"), vec![4])), "others go on");
        lanes.done(&group("g"));
        assert_eq!(lanes.next(), Some((group("g"), vec![2, 3])));
    }

    #[test]
    fn lanes_take_turns_and_empty_ones_are_forgotten() {
        let mut lanes = Lanes::new(LIMITS);
        for picked in [0, 1] {
            for item in 0..4 {
                lanes.push(lane(picked), item, 1);
            }
        }
        assert_eq!(lanes.next().unwrap().0, lane(0));
        assert_eq!(lanes.next().unwrap().0, lane(1));
        lanes.done(&lane(0));
        assert_eq!(lanes.next(), Some((lane(0), vec![3])));
        lanes.done(&lane(0));
        lanes.done(&lane(1));
        assert_eq!(lanes.next(), Some((lane(1), vec![3])));
        lanes.done(&lane(1));
        assert!(lanes.lanes.is_empty() && lanes.ready.is_empty());
    }
}
