//! Wait queues of long polls, by consumer group and topic. Decides which waiters to wake, and uses
//! no clock, channel or task.
//!
//! A wake-up only means "check again": the waiter either takes the messages it finds or waits
//! again. An append wakes one waiter per group. A waiter that fills its batch wakes the next, so a
//! burst wakes only as many waiters as it can serve.
//!
//! Invariants: a waiter is in at most one wait queue; no stored wait queue is empty; the number of
//! waiters never exceeds the limit.

use std::collections::{BTreeSet, HashMap};

use proto::{ConsumerGroup, Timestamp, Topic};

/// Identifies a subscription: one consumer group and all queues of one topic that this node leads.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriptionKey {
    /// The consumer group.
    pub group: ConsumerGroup,
    /// The topic.
    pub topic: Topic,
}

/// Identifies one waiter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WaitId(u64);

/// The limit on waiters is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooManyWaiters;

/// All waiters of one node.
#[derive(Debug)]
pub struct LongPolls {
    bound: usize,
    issued: u64,
    subscriptions: HashMap<WaitId, SubscriptionKey>,
    wait_queues: HashMap<SubscriptionKey, WaitQueue>,
    groups: HashMap<Topic, BTreeSet<ConsumerGroup>>,
    /// Due times of the wait queues, in order. Stale entries are skipped.
    dues: BTreeSet<(Timestamp, SubscriptionKey)>,
}

#[derive(Debug, Default)]
struct WaitQueue {
    /// Ids increase, so this is in arrival order.
    waiters: BTreeSet<WaitId>,
    /// The earliest time at which a message in flight to another consumer becomes visible again.
    due: Option<Timestamp>,
}

impl LongPolls {
    /// Creates an empty registry for at most `bound` waiters.
    pub fn new(bound: usize) -> Self {
        LongPolls {
            bound,
            issued: 0,
            subscriptions: HashMap::new(),
            wait_queues: HashMap::new(),
            groups: HashMap::new(),
            dues: BTreeSet::new(),
        }
    }

    /// Number of waiters.
    pub fn len(&self) -> usize {
        self.subscriptions.len()
    }

    /// True if there are no waiters.
    pub fn is_empty(&self) -> bool {
        self.subscriptions.is_empty()
    }

    /// True if the subscription has waiters.
    pub(crate) fn has_waiters(&self, subscription: &SubscriptionKey) -> bool {
        self.wait_queues.contains_key(subscription)
    }

    /// Appends a waiter to the subscription's wait queue.
    pub fn wait(&mut self, subscription: &SubscriptionKey) -> Result<WaitId, TooManyWaiters> {
        if self.subscriptions.len() >= self.bound {
            return Err(TooManyWaiters);
        }
        let id = WaitId(self.issued);
        self.issued += 1;
        self.subscriptions.insert(id, subscription.clone());
        self.wait_queues.entry(subscription.clone()).or_default().waiters.insert(id);
        self.groups
            .entry(subscription.topic.clone())
            .or_default()
            .insert(subscription.group.clone());
        Ok(id)
    }

    /// Records that a message of the subscription becomes visible at `at`. Ignored if there are no
    /// waiters, because a new poll scans the queues itself.
    pub fn due_at(&mut self, subscription: &SubscriptionKey, at: Timestamp) {
        let Some(wait_queue) = self.wait_queues.get_mut(subscription) else { return };
        if wait_queue.due.is_some_and(|known| known <= at) {
            return;
        }
        if let Some(known) = wait_queue.due.replace(at) {
            self.dues.remove(&(known, subscription.clone()));
        }
        self.dues.insert((at, subscription.clone()));
    }

    /// The next time at which [`LongPolls::wake_due`] has work.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.dues.first().map(|(at, _)| *at)
    }

    /// Wakes the first waiter of each group after an append to `topic`.
    pub(crate) fn wake_topic(&mut self, topic: &Topic) -> Vec<WaitId> {
        let Some(groups) = self.groups.get(topic) else { return Vec::new() };
        let groups: Vec<ConsumerGroup> = groups.iter().cloned().collect();
        groups
            .into_iter()
            .filter_map(|group| self.wake(&SubscriptionKey { group, topic: topic.clone() }))
            .collect()
    }

    /// Wakes the subscription's first waiter.
    pub fn wake(&mut self, subscription: &SubscriptionKey) -> Option<WaitId> {
        let id = *self.wait_queues.get(subscription)?.waiters.first()?;
        self.leave(id);
        Some(id)
    }

    /// Wakes the first waiter of each wait queue whose due time has passed.
    pub(crate) fn wake_due(&mut self, now: Timestamp) -> Vec<WaitId> {
        let mut woken = Vec::new();
        while let Some((at, subscription)) = self.dues.pop_first_if(|(at, _)| *at <= now) {
            if let Some(wait_queue) = self.wait_queues.get_mut(&subscription)
                && wait_queue.due == Some(at)
            {
                wait_queue.due = None;
                woken.extend(self.wake(&subscription));
            }
        }
        woken
    }

    /// Wakes all waiters, because this node can no longer serve them or all must check again.
    pub(crate) fn wake_all(&mut self) -> Vec<WaitId> {
        let woken = self.subscriptions.keys().copied().collect();
        self.subscriptions.clear();
        self.wait_queues.clear();
        self.groups.clear();
        self.dues.clear();
        woken
    }

    /// Removes a waiter. Returns false if it was already woken.
    pub fn leave(&mut self, id: WaitId) -> bool {
        let Some(subscription) = self.subscriptions.remove(&id) else { return false };
        let wait_queue = self.wait_queues.get_mut(&subscription).expect("a waiter's line stands");
        wait_queue.waiters.remove(&id);
        if wait_queue.waiters.is_empty() {
            self.close(&subscription);
        }
        true
    }

    fn close(&mut self, subscription: &SubscriptionKey) {
        if let Some(WaitQueue { due: Some(at), .. }) = self.wait_queues.remove(subscription) {
            self.dues.remove(&(at, subscription.clone()));
        }
        if let Some(groups) = self.groups.get_mut(&subscription.topic) {
            groups.remove(&subscription.group);
            if groups.is_empty() {
                self.groups.remove(&subscription.topic);
            }
        }
    }
}

/// `BTreeSet::pop_first` with a condition.
trait PopFirstIf<T> {
    fn pop_first_if(&mut self, condition: impl Fn(&T) -> bool) -> Option<T>;
}

impl<T: Ord> PopFirstIf<T> for BTreeSet<T> {
    fn pop_first_if(&mut self, condition: impl Fn(&T) -> bool) -> Option<T> {
        if self.first().is_some_and(condition) { self.pop_first() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscription(group: &str, topic: &str) -> SubscriptionKey {
        SubscriptionKey {
            group: group.parse().expect("a group"),
            topic: topic.parse().expect("a topic"),
        }
    }

    fn topic(name: &str) -> Topic {
        name.parse().expect("a topic")
    }

    #[test]
    fn an_append_calls_the_first_of_each_group() {
        let mut polls = LongPolls::new(10);
        let first = polls.wait(&subscription("g", "t")).expect("room");
        let second = polls.wait(&subscription("g", "t")).expect("room");
        let other = polls.wait(&subscription("h", "t")).expect("room");
        let elsewhere = polls.wait(&subscription("g", "u")).expect("room");

        assert_eq!(polls.wake_topic(&topic("t")), [first, other]);
        assert_eq!(polls.wake_topic(&topic("t")), [second]);
        assert!(polls.wake_topic(&topic("t")).is_empty());
        assert_eq!(polls.wake_topic(&topic("u")), [elsewhere]);
        assert!(polls.is_empty());
    }

    #[test]
    fn who_leaves_is_not_called() {
        let mut polls = LongPolls::new(10);
        let first = polls.wait(&subscription("g", "t")).expect("room");
        let second = polls.wait(&subscription("g", "t")).expect("room");
        assert!(polls.leave(first));
        assert_eq!(polls.wake(&subscription("g", "t")), Some(second));
        assert!(!polls.leave(second), "was called before");
    }

    #[test]
    fn a_due_time_calls_one_waiter_once() {
        let mut polls = LongPolls::new(10);
        let here = subscription("g", "t");
        polls.due_at(&here, Timestamp(5));
        assert_eq!(polls.next_due(), None, "nobody waits");

        let first = polls.wait(&here).expect("room");
        let second = polls.wait(&here).expect("room");
        polls.due_at(&here, Timestamp(70));
        polls.due_at(&here, Timestamp(50));
        polls.due_at(&here, Timestamp(60));
        assert_eq!(polls.next_due(), Some(Timestamp(50)));

        assert!(polls.wake_due(Timestamp(49)).is_empty());
        assert_eq!(polls.wake_due(Timestamp(50)), [first]);
        assert!(polls.wake_due(Timestamp(100)).is_empty(), "the called one looks and says more");
        polls.due_at(&here, Timestamp(60));
        assert_eq!(polls.wake_due(Timestamp(100)), [second]);
    }

    #[test]
    fn a_line_that_empties_takes_its_due_time_along() {
        let mut polls = LongPolls::new(10);
        let id = polls.wait(&subscription("g", "t")).expect("room");
        polls.due_at(&subscription("g", "t"), Timestamp(9));
        polls.leave(id);
        assert_eq!(polls.next_due(), None);
    }

    #[test]
    fn the_bound_holds_and_frees_up() {
        let mut polls = LongPolls::new(1);
        let id = polls.wait(&subscription("g", "t")).expect("room");
        assert_eq!(polls.wait(&subscription("g", "t")), Err(TooManyWaiters));
        polls.leave(id);
        assert!(polls.wait(&subscription("g", "t")).is_ok());
    }

    #[test]
    fn all_are_called_when_the_node_stops_leading() {
        let mut polls = LongPolls::new(10);
        let a = polls.wait(&subscription("g", "t")).expect("room");
        let b = polls.wait(&subscription("h", "u")).expect("room");
        let mut woken = polls.wake_all();
        woken.sort();
        assert_eq!(woken, [a, b]);
        assert!(polls.is_empty());
        assert_eq!(polls.next_due(), None);
    }
}
