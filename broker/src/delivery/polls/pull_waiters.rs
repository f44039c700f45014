//! Pulls that wait at the end of a queue. Pulls do not compete for messages, so a change wakes all
//! of them to check again.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard},
};

use proto::{QueueId, Topic};
use tokio::sync::watch;

use super::long_poll::TooManyWaiters;

/// The waiting pulls of this node.
#[derive(Debug)]
pub struct PullWaiters {
    bound: usize,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    topics: HashMap<Topic, HashMap<QueueId, WaitQueue>>,
    waiting: usize,
}

/// The waiters of one queue. Removed when the last one leaves.
#[derive(Debug)]
struct WaitQueue {
    waker: watch::Sender<()>,
    waiting: usize,
}

impl PullWaiters {
    /// Creates an empty registry for at most `bound` waiters.
    pub fn new(bound: usize) -> Arc<Self> {
        Arc::new(PullWaiters { bound, inner: Mutex::default() })
    }

    /// Registers a waiter. Register before reading the queue, so that no wake-up is missed.
    pub fn join(
        self: &Arc<Self>,
        topic: &Topic,
        queue: QueueId,
    ) -> Result<PullWaiter, TooManyWaiters> {
        let mut inner = self.lock();
        if inner.waiting >= self.bound {
            return Err(TooManyWaiters);
        }
        inner.waiting += 1;
        let wait_queues = inner.topics.entry(topic.clone()).or_default();
        let wait_queue = wait_queues
            .entry(queue)
            .or_insert_with(|| WaitQueue { waker: watch::Sender::new(()), waiting: 0 });
        wait_queue.waiting += 1;
        let woken = wait_queue.waker.subscribe();
        Ok(PullWaiter { readers: Arc::clone(self), topic: topic.clone(), queue, woken })
    }

    /// Wakes the waiters of a queue.
    pub fn wake(&self, topic: &Topic, queue: QueueId) {
        let inner = self.lock();
        if let Some(wait_queue) =
            inner.topics.get(topic).and_then(|wait_queues| wait_queues.get(&queue))
        {
            wait_queue.waker.send_replace(());
        }
    }

    /// Wakes all waiters.
    pub fn wake_all(&self) {
        for wait_queue in self.lock().topics.values().flat_map(HashMap::values) {
            wait_queue.waker.send_replace(());
        }
    }

    /// Number of waiters.
    pub fn len(&self) -> usize {
        self.lock().waiting
    }

    /// True if there are no waiters.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("no holder panics")
    }
}

/// A waiter at the end of a queue, deregistered on drop.
#[derive(Debug)]
pub struct PullWaiter {
    readers: Arc<PullWaiters>,
    topic: Topic,
    queue: QueueId,
    woken: watch::Receiver<()>,
}

impl PullWaiter {
    /// Waits for a wake-up. Returns at once if one arrived since the last call.
    pub async fn woken(&mut self) {
        // The sender lives as long as the queue has a waiter.
        let _ = self.woken.changed().await;
    }
}

impl Drop for PullWaiter {
    fn drop(&mut self) {
        let mut inner = self.readers.lock();
        inner.waiting -= 1;
        let wait_queues = inner.topics.get_mut(&self.topic).expect("the line stands");
        let wait_queue = wait_queues.get_mut(&self.queue).expect("the line stands");
        wait_queue.waiting -= 1;
        if wait_queue.waiting == 0 {
            wait_queues.remove(&self.queue);
        }
        if wait_queues.is_empty() {
            inner.topics.remove(&self.topic);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const SOON: Duration = Duration::from_secs(5);

    fn topic() -> Topic {
        "t".parse().expect("a topic")
    }

    #[tokio::test]
    async fn everybody_at_the_queue_is_called_and_nobody_else() {
        let readers = PullWaiters::new(3);
        let mut first = readers.join(&topic(), QueueId(0)).expect("room");
        let mut second = readers.join(&topic(), QueueId(0)).expect("room");
        let mut other = readers.join(&topic(), QueueId(1)).expect("room");
        assert_eq!(readers.join(&topic(), QueueId(0)).expect_err("full"), TooManyWaiters);
        readers.wake(&topic(), QueueId(0));
        tokio::time::timeout(SOON, first.woken()).await.expect("called");
        tokio::time::timeout(SOON, second.woken()).await.expect("called");
        let early = tokio::time::timeout(Duration::from_millis(20), other.woken()).await;
        assert!(early.is_err(), "nothing happened there");
        readers.wake_all();
        tokio::time::timeout(SOON, other.woken()).await.expect("called");
    }

    #[test]
    fn who_leaves_makes_room() {
        let readers = PullWaiters::new(1);
        drop(readers.join(&topic(), QueueId(0)).expect("room"));
        assert!(readers.is_empty());
        assert!(readers.lock().topics.is_empty());
        let _again = readers.join(&topic(), QueueId(0)).expect("room");
        assert_eq!(readers.len(), 1);
    }
}
