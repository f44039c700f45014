//! Pulls that wait at the end of a queue. Pulls do not compete for messages, so a change wakes all
//! of them to check again.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use proto::{QueueId, Topic};

use super::long_poll::TooManyWaiters;

/// The waiting pulls of this node.
#[derive(Debug)]
pub struct PullWaiters {
    bound: usize,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    topics: BTreeMap<Topic, BTreeMap<QueueId, WaitQueue>>,
    waiting: usize,
    next_id: u64,
}

/// The waiters of one queue. Removed when the last one leaves.
#[derive(Debug, Default)]
struct WaitQueue {
    /// Counts the wake-ups.
    version: u64,
    /// By waiter, in arrival order.
    wakers: BTreeMap<u64, Waker>,
    waiting: usize,
}

impl WaitQueue {
    /// Returns the wakers to call, which is done without the lock.
    fn changed(&mut self) -> impl Iterator<Item = Waker> + use<> {
        self.version += 1;
        std::mem::take(&mut self.wakers).into_values()
    }
}

impl Inner {
    fn wait_queue(&mut self, topic: &Topic, queue: QueueId) -> Option<&mut WaitQueue> {
        self.topics.get_mut(topic)?.get_mut(&queue)
    }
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
        inner.next_id += 1;
        let id = inner.next_id;
        let wait_queue = inner.topics.entry(topic.clone()).or_default().entry(queue).or_default();
        wait_queue.waiting += 1;
        let seen = wait_queue.version;
        Ok(PullWaiter { readers: Arc::clone(self), topic: topic.clone(), queue, id, seen })
    }

    /// Wakes the waiters of a queue.
    pub fn wake(&self, topic: &Topic, queue: QueueId) {
        let wakers = self.lock().wait_queue(topic, queue).map(WaitQueue::changed);
        wakers.into_iter().flatten().for_each(Waker::wake);
    }

    /// Wakes the waiters of all queues of a topic.
    pub(crate) fn wake_topic(&self, topic: &Topic) {
        let wakers = Self::changed(self.lock().topics.get_mut(topic));
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Wakes all waiters.
    pub(crate) fn wake_all(&self) {
        let wakers = Self::changed(self.lock().topics.values_mut());
        wakers.into_iter().for_each(Waker::wake);
    }

    fn changed<'a>(
        topics: impl IntoIterator<Item = &'a mut BTreeMap<QueueId, WaitQueue>>,
    ) -> Vec<Waker> {
        topics.into_iter().flat_map(BTreeMap::values_mut).flat_map(WaitQueue::changed).collect()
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
        self.inner.lock()
    }
}

/// A waiter at the end of a queue, deregistered on drop.
#[derive(Debug)]
pub struct PullWaiter {
    readers: Arc<PullWaiters>,
    topic: Topic,
    queue: QueueId,
    id: u64,
    /// The version of the wait queue at the last wake-up.
    seen: u64,
}

impl PullWaiter {
    /// Waits for a wake-up. Returns at once if one arrived since the last call.
    pub async fn woken(&mut self) {
        poll_fn(|context| self.poll_woken(context.waker())).await;
    }

    /// Waits for a wake-up, at most until `until`.
    pub(crate) async fn wait(mut self, until: Instant) {
        let _timed_out = tokio::time::timeout_at(until.into(), self.woken()).await;
    }

    /// Ready if a wake-up arrived since the last one. Otherwise the next one wakes `waker`.
    pub(crate) fn poll_woken(&mut self, waker: &Waker) -> Poll<()> {
        let mut inner = self.readers.lock();
        let wait_queue = inner.wait_queue(&self.topic, self.queue).expect("it has this waiter");
        if std::mem::replace(&mut self.seen, wait_queue.version) != wait_queue.version {
            return Poll::Ready(());
        }
        wait_queue.wakers.insert(self.id, waker.clone());
        Poll::Pending
    }
}

impl Drop for PullWaiter {
    fn drop(&mut self) {
        let mut inner = self.readers.lock();
        inner.waiting -= 1;
        let wait_queues = inner.topics.get_mut(&self.topic).expect("the line stands");
        let wait_queue = wait_queues.get_mut(&self.queue).expect("the line stands");
        wait_queue.waiting -= 1;
        let waker = wait_queue.wakers.remove(&self.id);
        if wait_queue.waiting == 0 {
            wait_queues.remove(&self.queue);
        }
        if wait_queues.is_empty() {
            inner.topics.remove(&self.topic);
        }
        // Dropping a waker may drop other waiters.
        drop(inner);
        drop(waker);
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
