//! Wakes the tasks of the long polls that [`LongPolls`] selects.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use proto::{Timestamp, Topic};
use tokio::sync::{Notify, oneshot};

use super::long_poll::{Full, LongPolls, Place, WaitId};

/// Maximum sleep before the clock, which may jump, is read again.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// The long polls waiting on this node.
#[derive(Debug)]
pub struct Waiting {
    inner: Mutex<Inner>,
    due_changed: Notify,
}

#[derive(Debug)]
struct Inner {
    polls: LongPolls,
    bells: HashMap<WaitId, oneshot::Sender<()>>,
}

impl Waiting {
    /// Creates an empty registry for at most `bound` waiters.
    pub fn new(bound: usize) -> Self {
        let inner = Inner { polls: LongPolls::new(bound), bells: HashMap::new() };
        Waiting { inner: Mutex::new(inner), due_changed: Notify::new() }
    }

    /// Registers a waiter. Register before scanning the queues, so that no wake-up is missed.
    pub fn join(self: &Arc<Self>, place: &Place) -> Result<Wait, Full> {
        let mut inner = self.lock();
        let id = inner.polls.wait(place)?;
        let (bell, heard) = oneshot::channel();
        inner.bells.insert(id, bell);
        Ok(Wait { waiting: Arc::clone(self), place: place.clone(), id, heard })
    }

    /// Wakes one waiter per group after an append to `topic`.
    pub fn appended(&self, topic: &Topic) {
        self.ring(|polls| polls.call_topic(topic));
    }

    /// Wakes the subscription's next waiter, because more messages may be available.
    pub fn pass_on(&self, place: &Place) {
        self.ring(|polls| polls.call(place).into_iter().collect());
    }

    /// Records that a message of the subscription becomes visible at `at`.
    pub fn due_at(&self, place: &Place, at: Timestamp) {
        let sooner = {
            let mut inner = self.lock();
            let before = inner.polls.next_due();
            inner.polls.due_at(place, at);
            inner.polls.next_due() != before
        };
        if sooner {
            self.due_changed.notify_one();
        }
    }

    /// Wakes all waiters.
    pub fn call_all(&self) {
        self.ring(LongPolls::call_all);
    }

    /// True if the subscription has waiters.
    pub fn has_line(&self, place: &Place) -> bool {
        self.lock().polls.has_line(place)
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
            self.ring(|polls| polls.call_due(now));
            let next = self.lock().polls.next_due();
            let changed = self.due_changed.notified();
            match next {
                None => changed.await,
                Some(at) => {
                    let sleep = Duration::from_millis(at.0.saturating_sub(now.0));
                    // Timeout or notification: the next iteration reads the clock either way.
                    let _ = tokio::time::timeout(sleep.min(LONGEST_SLEEP), changed).await;
                }
            }
        }
    }

    fn ring(&self, decide: impl FnOnce(&mut LongPolls) -> Vec<WaitId>) {
        let mut inner = self.lock();
        for id in decide(&mut inner.polls) {
            if let Some(bell) = inner.bells.remove(&id) {
                // A waiter that is being dropped forwards the wake-up in its `Drop`.
                let _ = bell.send(());
            }
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Inner> {
        self.inner.lock().expect("no holder panics")
    }
}

/// A registered waiter. Dropping it deregisters it and forwards an unconsumed wake-up to the next.
#[derive(Debug)]
pub struct Wait {
    waiting: Arc<Waiting>,
    place: Place,
    id: WaitId,
    heard: oneshot::Receiver<()>,
}

impl Wait {
    /// Waits for a wake-up and consumes it.
    pub async fn called(mut self) {
        // A dropped sender counts as a wake-up too.
        let _ = (&mut self.heard).await;
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        let unanswered = {
            let mut inner = self.waiting.lock();
            inner.bells.remove(&self.id);
            !inner.polls.leave(self.id) && self.heard.try_recv().is_ok()
        };
        if unanswered {
            self.waiting.pass_on(&self.place);
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::clock::wall_now;

    use super::*;

    fn place() -> Place {
        Place { group: "g".parse().expect("a group"), topic: "t".parse().expect("a topic") }
    }

    const SOON: Duration = Duration::from_secs(5);

    #[tokio::test]
    async fn an_append_wakes_a_waiter() {
        let waiting = Arc::new(Waiting::new(10));
        let wait = waiting.join(&place()).expect("room");
        waiting.appended(&place().topic);
        tokio::time::timeout(SOON, wait.called()).await.expect("called");
        assert!(waiting.is_empty());
    }

    #[tokio::test]
    async fn a_call_to_one_who_left_goes_to_the_next() {
        let waiting = Arc::new(Waiting::new(10));
        let first = waiting.join(&place()).expect("room");
        let second = waiting.join(&place()).expect("room");
        waiting.appended(&place().topic);
        drop(first);
        tokio::time::timeout(SOON, second.called()).await.expect("called");
    }

    #[tokio::test]
    async fn an_answered_call_is_not_passed_on() {
        let waiting = Arc::new(Waiting::new(10));
        let first = waiting.join(&place()).expect("room");
        let _second = waiting.join(&place()).expect("room");
        waiting.appended(&place().topic);
        tokio::time::timeout(SOON, first.called()).await.expect("called");
        assert_eq!(waiting.len(), 1);
    }

    #[tokio::test]
    async fn a_due_time_wakes_a_waiter() {
        let waiting = Arc::new(Waiting::new(10));
        let wait = waiting.join(&place()).expect("room");
        waiting.due_at(&place(), Timestamp(wall_now().0 + 20));
        let watcher = Arc::clone(&waiting);
        let task = tokio::spawn(async move { watcher.watch_due_times(wall_now).await });
        tokio::time::timeout(SOON, wait.called()).await.expect("called");
        task.abort();
    }
}
