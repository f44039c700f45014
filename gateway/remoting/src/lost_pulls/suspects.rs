//! Decides which of a consumer's queues have lost their pulls.
//!
//! A push consumer has one pull for each queue that it holds. A queue is a suspect until the client
//! shows that this pull is not lost: it arrives on the new connection, or the client begins another.

use std::collections::HashMap;

use proto::{BrokerName, Queue};

use super::running_info::Report;
use crate::cursor::PullState;

/// A consumer with this many buffered messages of a queue has not run out of work. Go may also be
/// waiting for room in its buffer, instead of for a pull.
const BUSY_MESSAGES: u64 = 32;

/// The queues of one broker group whose pulls may be lost.
#[derive(Debug)]
pub(super) struct Suspects {
    broker: BrokerName,
    /// Each has the time of its last pull in the first report.
    queues: HashMap<Queue, i64>,
}

/// The pulls on the connection that is checked.
pub(super) struct Seen<F> {
    /// The client has sent a heartbeat for the consumer group over it.
    pub(super) is_member: bool,
    pub(super) pull_state: F,
}

impl<F: Fn(&Queue) -> PullState> Seen<F> {
    /// Without a heartbeat, an open pull may yet be refused.
    pub(super) fn is_pulled(&self, queue: &Queue) -> bool {
        let state = (self.pull_state)(queue);
        state.is_served || (self.is_member && (state.is_open || state.needs_heartbeat))
    }
}

impl Suspects {
    pub(super) fn new(broker: &BrokerName, report: &Report) -> Self {
        let mut queues = HashMap::new();
        for ((host, queue), held) in &report.queues {
            let awaits_lock = report.is_orderly && !held.locked;
            if host == broker && !held.dropped && !awaits_lock {
                queues.insert(queue.clone(), held.last_pull_timestamp);
            }
        }
        Self { broker: broker.clone(), queues }
    }

    pub(super) fn queues(&self) -> Vec<Queue> {
        self.queues.keys().cloned().collect()
    }

    pub(super) fn contains(&self, queue: &Queue) -> bool {
        self.queues.contains_key(queue)
    }

    /// Clears the queues that are pulled over the connection.
    pub(super) fn clear_pulled(&mut self, seen: &Seen<impl Fn(&Queue) -> PullState>) {
        self.queues.retain(|queue, _| !seen.is_pulled(queue));
    }

    /// Also clears those that the client has dropped, or in which it has begun another pull.
    pub(super) fn update(&mut self, seen: &Seen<impl Fn(&Queue) -> PullState>, report: &Report) {
        self.clear_pulled(seen);

        self.queues.retain(|queue, first_timestamp| {
            let held = report.queues.get(&(self.broker.clone(), queue.clone()));
            let Some(held) = held.filter(|held| !held.dropped) else { return false };

            let state = (seen.pull_state)(queue);
            held.last_pull_timestamp == *first_timestamp || state.is_open || state.needs_heartbeat
        });
    }

    /// Those of `unpulled` that are still suspects, and whose consumer has run out of messages.
    pub(super) fn starved(&self, mut unpulled: Vec<Queue>, report: &Report) -> Vec<Queue> {
        unpulled.retain(|queue| {
            let held = report.queues.get(&(self.broker.clone(), queue.clone()));
            self.contains(queue) && held.is_some_and(|held| held.cached_msg_count < BUSY_MESSAGES)
        });
        unpulled
    }
}

#[cfg(test)]
mod tests {
    use proto::QueueId;

    use super::{super::running_info::HeldQueue, *};

    fn queue(id: u32) -> Queue {
        Queue { topic: "t".parse().unwrap(), id: QueueId(id) }
    }

    fn broker() -> BrokerName {
        "a".parse().unwrap()
    }

    /// Queue 0 comes first.
    fn report(queues: &[HeldQueue]) -> Report {
        let queues = (0..).zip(queues).map(|(id, held)| ((broker(), queue(id)), *held));
        Report { queues: queues.collect(), ..Report::default() }
    }

    fn pulled_at(last_pull_timestamp: i64) -> HeldQueue {
        HeldQueue { last_pull_timestamp, ..HeldQueue::default() }
    }

    fn remaining(is_member: bool, state: PullState, later: HeldQueue) -> usize {
        let mut suspects = Suspects::new(&broker(), &report(&[pulled_at(1)]));
        suspects.update(&Seen { is_member, pull_state: |_: &Queue| state }, &report(&[later]));
        suspects.queues().len()
    }

    #[test]
    fn a_queue_is_cleared_by_a_pull_a_later_timestamp_or_a_drop() {
        let none = PullState::default();
        assert_eq!(remaining(true, none, pulled_at(1)), 1);

        assert_eq!(remaining(true, PullState { is_open: true, ..none }, pulled_at(1)), 0);
        assert_eq!(remaining(false, PullState { is_served: true, ..none }, pulled_at(1)), 0);
        assert_eq!(remaining(false, none, pulled_at(2)), 0);
        assert_eq!(remaining(false, none, HeldQueue { dropped: true, ..pulled_at(1) }), 0);
    }

    #[test]
    fn a_pull_that_needs_a_heartbeat_clears_nothing_before_one() {
        let refused = PullState { needs_heartbeat: true, ..PullState::default() };
        let held = PullState { is_open: true, ..PullState::default() };

        assert_eq!(remaining(false, refused, pulled_at(2)), 1);
        assert_eq!(remaining(false, held, pulled_at(2)), 1);
        assert_eq!(remaining(true, refused, pulled_at(2)), 0);
    }

    #[test]
    fn other_broker_groups_and_unlocked_queues_are_no_suspects() {
        let mut first = report(&[HeldQueue { locked: true, ..pulled_at(1) }, pulled_at(1)]);
        assert!(Suspects::new(&"b".parse().unwrap(), &first).queues().is_empty());

        first.is_orderly = true;
        assert_eq!(Suspects::new(&broker(), &first).queues(), [queue(0)]);
    }

    #[test]
    fn a_queue_with_a_full_buffer_is_not_starved() {
        let busy = HeldQueue { cached_msg_count: BUSY_MESSAGES, ..pulled_at(1) };
        let report = report(&[busy, pulled_at(1)]);
        let suspects = Suspects::new(&broker(), &report);

        assert_eq!(suspects.starved(suspects.queues(), &report), [queue(1)]);
    }
}
