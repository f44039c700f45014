//! The offsets that classic pulls carry, which the leader collects and commits together. No client
//! waits for them, so they are dropped when leadership is lost.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::machine::CommitOffset;

/// How long commits are collected.
const INTERVAL: Duration = Duration::from_millis(100);
/// Maximum queues in a batch, over all consumer groups. Further commits are not deferred.
const MAX_COMMITS: usize = 16_384;

type GroupQueue = (ConsumerGroup, Topic, QueueId);

#[derive(Debug, Default)]
pub(crate) struct DeferredCommits {
    batches: Mutex<Batches>,
    added: Notify,
    urgent: Notify,
}

#[derive(Debug, Default)]
struct Batches {
    collecting: Batch,
    proposed: Batch,
}

#[derive(Debug, Default)]
struct Batch {
    offsets: BTreeMap<GroupQueue, QueueOffset>,
    /// Closes when the batch is dropped.
    done: watch::Sender<()>,
}

impl DeferredCommits {
    fn lock(&self) -> MutexGuard<'_, Batches> {
        self.batches.lock()
    }

    /// Keeps the highest offset of each queue. False if the batch is full.
    pub(crate) fn add(&self, CommitOffset { group, topic, queue, offset }: CommitOffset) -> bool {
        let offsets = &mut self.lock().collecting.offsets;
        match offsets.len() {
            0 => self.added.notify_one(),
            MAX_COMMITS.. => return false,
            _ => {}
        }
        let highest = offsets.entry((group, topic, queue)).or_default();
        *highest = offset.max(*highest);
        true
    }

    /// Completes the previous batch, and waits until the next is due.
    pub(super) async fn next_batch(&self) -> Vec<CommitOffset> {
        self.lock().proposed = Batch::default();
        self.added.notified().await;
        let _elapsed = timeout(INTERVAL, self.urgent.notified()).await;
        let batches = &mut *self.lock();
        batches.proposed = std::mem::take(&mut batches.collecting);
        let commit = |(key, offset): (&GroupQueue, &QueueOffset)| {
            let (group, topic, queue) = key.clone();
            CommitOffset { group, topic, queue, offset: *offset }
        };
        batches.proposed.offsets.iter().map(commit).collect()
    }

    /// Returns when the commits to a queue that were added so far are complete, and makes them due.
    pub(crate) async fn flush(&self, key: &GroupQueue) {
        let mut done = match &*self.lock() {
            Batches { collecting, .. } if collecting.offsets.contains_key(key) => {
                self.urgent.notify_one();
                collecting.done.subscribe()
            }
            Batches { proposed, .. } if proposed.offsets.contains_key(key) => {
                proposed.done.subscribe()
            }
            _ => return,
        };
        let _closed = done.changed().await;
    }

    pub(crate) fn clear(&self) {
        *self.lock() = Batches::default();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{FutureExt, poll};

    use super::*;
    use crate::machine::apply::script::{group, topic};

    fn commit(queue: u32, offset: u64) -> CommitOffset {
        CommitOffset {
            group: group(),
            topic: topic(),
            queue: QueueId(queue),
            offset: QueueOffset(offset),
        }
    }

    #[tokio::test]
    async fn a_flush_makes_the_highest_offsets_due_and_waits_for_them() {
        let deferred = DeferredCommits::default();
        assert!(
            [commit(0, 5), commit(1, 2), commit(0, 9), commit(0, 7)]
                .into_iter()
                .all(|commit| deferred.add(commit))
        );
        let key = (group(), topic(), QueueId(0));
        let other = (group(), topic(), QueueId(2));
        assert_eq!(deferred.flush(&other).now_or_never(), Some(()));
        let mut early = pin!(deferred.flush(&key));
        let mut late = pin!(deferred.flush(&key));
        assert!(poll!(&mut early).is_pending());
        assert_eq!(deferred.next_batch().now_or_never(), Some(vec![commit(0, 9), commit(1, 2)]));
        assert!(poll!(&mut early).is_pending() && poll!(&mut late).is_pending());
        assert_eq!(deferred.next_batch().now_or_never(), None);
        assert!(poll!(early).is_ready() && poll!(late).is_ready());
    }

    #[test]
    fn a_batch_is_bounded() {
        let deferred = DeferredCommits::default();
        assert_eq!(
            (0..20_000).filter(|queue| deferred.add(commit(*queue, 1))).count(),
            MAX_COMMITS
        );
    }
}
