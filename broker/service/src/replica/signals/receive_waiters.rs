//! Wakes the tasks of the long polls that [`LongPolls`] selects.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::{Timestamp, Topic};
use tokio::sync::{Notify, oneshot};

use super::long_poll::{LongPolls, SubscriptionKey, TooManyWaiters, WaitId};

/// Maximum sleep before the clock, which may jump, is read again.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// The long polls waiting on this node.
#[derive(Debug)]
pub struct ReceiveWaiters {
    inner: Mutex<Inner>,
    due_changed: Notify,
}

#[derive(Debug)]
struct Inner {
    polls: LongPolls,
    wakers: HashMap<WaitId, oneshot::Sender<()>>,
}

impl ReceiveWaiters {
    /// Creates an empty registry for at most `bound` waiters.
    pub fn new(bound: usize) -> Self {
        let inner = Inner { polls: LongPolls::new(bound), wakers: HashMap::new() };
        ReceiveWaiters { inner: Mutex::new(inner), due_changed: Notify::new() }
    }

    /// Registers a waiter. Register before scanning the queues, so that no wake-up is missed.
    pub fn join(
        self: &Arc<Self>,
        subscription: &SubscriptionKey,
    ) -> Result<ReceiveWaiter, TooManyWaiters> {
        let mut inner = self.lock();
        let id = inner.polls.wait(subscription)?;
        let (waker, wakeup) = oneshot::channel();
        inner.wakers.insert(id, waker);
        Ok(ReceiveWaiter {
            waiting: Arc::clone(self),
            subscription: subscription.clone(),
            id,
            wakeup,
        })
    }

    /// Wakes one waiter per group after an append to `topic`.
    pub fn appended(&self, topic: &Topic) {
        self.wake_selected(|polls| polls.wake_topic(topic));
    }

    /// Wakes the subscription's next waiter, because more messages may be available.
    pub(crate) fn wake_next(&self, subscription: &SubscriptionKey) {
        self.wake_selected(|polls| polls.wake(subscription).into_iter().collect());
    }

    /// Records that a message of the subscription becomes visible at `at`.
    pub fn due_at(&self, subscription: &SubscriptionKey, at: Timestamp) {
        let sooner = {
            let mut inner = self.lock();
            let before = inner.polls.next_due();
            inner.polls.due_at(subscription, at);
            inner.polls.next_due() != before
        };
        if sooner {
            self.due_changed.notify_one();
        }
    }

    /// Wakes all waiters.
    pub(crate) fn wake_all(&self) {
        self.wake_selected(LongPolls::wake_all);
    }

    /// True if the subscription has waiters.
    pub(crate) fn has_waiters(&self, subscription: &SubscriptionKey) -> bool {
        self.lock().polls.has_waiters(subscription)
    }

    /// Number of waiters.
    pub fn len(&self) -> usize {
        self.lock().polls.len()
    }

    /// True if there are no waiters.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Wakes waiters as their due times pass in log time. Runs until dropped.
    pub async fn watch_due_times(&self, clock: impl Fn() -> Timestamp) {
        loop {
            let now = clock();
            self.wake_selected(|polls| polls.wake_due(now));
            let next = self.lock().polls.next_due();
            let changed = self.due_changed.notified();
            match next {
                None => changed.await,
                Some(at) => {
                    let sleep = Duration::from_millis(at.0.saturating_sub(now.0));
                    // Timeout or notification: the next iteration reads the clock either way.
                    let _ = tokio::time::timeout(sleep.min(MAX_SLEEP), changed).await;
                }
            }
        }
    }

    fn wake_selected(&self, decide: impl FnOnce(&mut LongPolls) -> Vec<WaitId>) {
        let mut inner = self.lock();
        for id in decide(&mut inner.polls) {
            if let Some(waker) = inner.wakers.remove(&id) {
                // A waiter that is being dropped forwards the wake-up in its `Drop`.
                let _ = waker.send(());
            }
        }
    }

    fn lock(&self) -> parking_lot::MutexGuard<'_, Inner> {
        self.inner.lock()
    }
}

/// A registered waiter. Dropping it deregisters it and forwards an unconsumed wake-up to the next.
#[derive(Debug)]
pub struct ReceiveWaiter {
    waiting: Arc<ReceiveWaiters>,
    subscription: SubscriptionKey,
    id: WaitId,
    wakeup: oneshot::Receiver<()>,
}

impl ReceiveWaiter {
    /// Waits for a wake-up and consumes it.
    pub async fn woken(mut self) {
        // A dropped sender counts as a wake-up too.
        let _ = (&mut self.wakeup).await;
    }
}

impl Drop for ReceiveWaiter {
    fn drop(&mut self) {
        let unconsumed = {
            let mut inner = self.waiting.lock();
            inner.wakers.remove(&self.id);
            !inner.polls.leave(self.id) && self.wakeup.try_recv().is_ok()
        };
        if unconsumed {
            self.waiting.wake_next(&self.subscription);
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::clock::wall_now;

    use super::*;

    fn subscription() -> SubscriptionKey {
        SubscriptionKey {
            group: "g".parse().expect("a group"),
            topic: "t".parse().expect("a topic"),
        }
    }

    const SOON: Duration = Duration::from_secs(5);

    #[tokio::test]
    async fn an_append_wakes_a_waiter() {
        let waiting = Arc::new(ReceiveWaiters::new(10));
        let wait = waiting.join(&subscription()).expect("room");
        waiting.appended(&subscription().topic);
        tokio::time::timeout(SOON, wait.woken()).await.expect("called");
        assert!(waiting.is_empty());
    }

    #[tokio::test]
    async fn a_call_to_one_who_left_goes_to_the_next() {
        let waiting = Arc::new(ReceiveWaiters::new(10));
        let first = waiting.join(&subscription()).expect("room");
        let second = waiting.join(&subscription()).expect("room");
        waiting.appended(&subscription().topic);
        drop(first);
        tokio::time::timeout(SOON, second.woken()).await.expect("called");
    }

    #[tokio::test]
    async fn an_answered_call_is_not_passed_on() {
        let waiting = Arc::new(ReceiveWaiters::new(10));
        let first = waiting.join(&subscription()).expect("room");
        let _second = waiting.join(&subscription()).expect("room");
        waiting.appended(&subscription().topic);
        tokio::time::timeout(SOON, first.woken()).await.expect("called");
        assert_eq!(waiting.len(), 1);
    }

    #[tokio::test]
    async fn a_due_time_wakes_a_waiter() {
        let waiting = Arc::new(ReceiveWaiters::new(10));
        let wait = waiting.join(&subscription()).expect("room");
        waiting.due_at(&subscription(), Timestamp(wall_now().0 + 20));
        let watcher = Arc::clone(&waiting);
        let task = tokio::spawn(async move { watcher.watch_due_times(wall_now).await });
        tokio::time::timeout(SOON, wait.woken()).await.expect("called");
        task.abort();
    }
}
