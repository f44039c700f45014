//! Queue locks of orderly consumers.

use std::time::Instant;

use proto::Queue;

use super::ClientOps;
use crate::machine::{Command, QueueLocks};
use crate::replica::Error;

impl ClientOps {
    /// Takes or renews locks on the queues that exist. Returns those that the client holds now.
    pub(crate) async fn lock_queues(
        &self,
        mut locks: QueueLocks,
        deadline: Instant,
    ) -> Result<Vec<Queue>, Error> {
        locks.queues.retain(|queue| {
            self.view.queue_range(&queue.topic, queue.id).is_ok()
                || self.catalog.is_future_retry_queue(queue)
        });
        self.replica.propose(&Command::LockQueues(locks.clone()), deadline).await?;
        let QueueLocks { group, client, mut queues } = locks;
        self.view
            .read(|state| queues.retain(|queue| state.lock_holder(&group, queue) == Some(&client)));
        Ok(queues)
    }

    /// Frees those of the queues that the client holds.
    pub(crate) async fn unlock_queues(
        &self,
        locks: QueueLocks,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.replica.propose(&Command::UnlockQueues(locks), deadline).await.map(drop)
    }
}
