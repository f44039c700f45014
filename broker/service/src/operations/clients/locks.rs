//! Queue locks of orderly consumers.

use std::collections::BTreeMap;
use std::time::Instant;

use proto::{ClientId, Queue};

use super::ClientOps;
use crate::machine::{Command, QueueLocks, State};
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
                || self.catalog.is_future_queue(queue)
        });
        let mut held = Vec::new();
        for locks in self.by_holder_name(locks) {
            self.replica.propose(&Command::LockQueues(locks.clone()), deadline).await?;
            let QueueLocks { group, client, mut queues } = locks;
            self.view.read(|state| {
                queues.retain(|queue| state.lock_holder(&group, queue) == Some(&client));
            });
            for queue in &queues {
                self.activity.note_lock(&group, queue, &client);
            }
            held.extend(queues);
        }
        Ok(held)
    }

    /// Frees those of the queues that the client holds.
    pub(crate) async fn unlock_queues(
        &self,
        locks: QueueLocks,
        deadline: Instant,
    ) -> Result<(), Error> {
        for locks in self.by_holder_name(locks) {
            for queue in &locks.queues {
                self.activity.note_unlock(&locks.group, queue, &locks.client);
            }
            self.replica.propose(&Command::UnlockQueues(locks), deadline).await?;
        }
        Ok(())
    }

    /// Splits a request by the name under which the client holds each queue. A lock keeps the name
    /// that it was taken under, also when a change of `auth.mode` gives its holder another.
    fn by_holder_name(&self, QueueLocks { group, client, queues }: QueueLocks) -> Vec<QueueLocks> {
        let mut parts = BTreeMap::<ClientId, Vec<Queue>>::new();
        self.view.read(|state| {
            for queue in queues {
                let holder = state.lock_holder(&group, &queue);
                let name = holder
                    .filter(|holder| is_same_client(state, holder, &client))
                    .unwrap_or(&client);
                parts.entry(name.clone()).or_default().push(queue);
            }
        });
        let part = |(client, queues)| QueueLocks { group: group.clone(), client, queues };
        parts.into_iter().map(part).collect()
    }
}

/// Whether one name is `id`, and the other `user:id` as in enforce mode. A name that begins with a
/// user's is never taken for a bare id, so no user can claim the locks of another.
fn is_same_client(state: &State, one: &ClientId, other: &ClientId) -> bool {
    let without_user = |name: &ClientId| {
        let (user, id) = name.as_str().split_once(':')?;
        state.users().contains_key(user).then(|| id.to_owned())
    };
    match (without_user(one), without_user(other)) {
        (Some(id), None) => id == other.as_str(),
        (None, Some(id)) => id == one.as_str(),
        (Some(_), Some(_)) | (None, None) => false,
    }
}
