//! Queue locks of orderly consumers. Deleting a topic or group releases no lock, because its holder
//! may still be consuming.

use std::collections::{BTreeMap, BTreeSet};

use proto::{ClientId, ConsumerGroup, Queue, Timestamp};

use super::{ApplyContext, State, digest::DigestHasher, limits};
use crate::{
    command::{classic::QueueLocks, outcome::Outcome},
    kv::{
        self, Kv,
        queue_lock::{self, Lock, Locked},
    },
};

#[derive(Debug, Default)]
pub(super) struct Locks {
    held: BTreeMap<Locked, Lock>,
    by_expiry: BTreeSet<(Timestamp, Locked)>,
}

impl Locks {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, kv::Error> {
        let mut locks = Self::default();
        queue_lock::load(kv, |locked, lock| locks.insert(locked, lock))?;
        Ok(locks)
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.held.iter().fold(fold, |fold, ((group, queue), lock)| {
            let names = [group.as_str(), queue.topic.as_str(), lock.client.as_str()];
            let fold = names.iter().fold(fold, |fold, name| fold.bytes(name.as_bytes()));
            fold.word(queue.id.0.into()).word(lock.until.0)
        })
    }

    fn insert(&mut self, locked: Locked, lock: Lock) {
        self.remove(&locked);
        self.by_expiry.insert((lock.until, locked.clone()));
        self.held.insert(locked, lock);
    }

    fn remove(&mut self, locked: &Locked) {
        if let Some((locked, lock)) = self.held.remove_entry(locked) {
            self.by_expiry.remove(&(lock.until, locked));
        }
    }
}

impl State {
    /// The client whose lock on a queue lasts beyond the current log time.
    #[must_use]
    pub fn lock_holder(&self, group: &ConsumerGroup, queue: &Queue) -> Option<&ClientId> {
        let lock = self.locks.held.get(&(group.clone(), queue.clone()))?;
        (lock.until > self.stamp).then_some(&lock.client)
    }

    pub(super) fn lock_queues(&mut self, at: ApplyContext, c: QueueLocks) -> Outcome {
        while let Some((until, locked)) = self.locks.by_expiry.first().cloned()
            && until <= at.stamp
        {
            self.unlock(&locked);
        }
        let lock = Lock { until: at.stamp.plus(limits::QUEUE_LOCK), client: c.client };
        for queue in c.queues {
            let locked = (c.group.clone(), queue);
            let granted = match self.locks.held.get(&locked) {
                Some(held) => held.client == lock.client,
                None => self.locks.held.len() < limits::QUEUE_LOCKS,
            };
            if granted {
                queue_lock::put(&mut self.change.batch, &locked, &lock);
                self.locks.insert(locked, lock.clone());
            }
        }
        Outcome::Done
    }

    pub(super) fn unlock_queues(&mut self, c: QueueLocks) -> Outcome {
        for queue in c.queues {
            let locked = (c.group.clone(), queue);
            if self.locks.held.get(&locked).is_some_and(|held| held.client == c.client) {
                self.unlock(&locked);
            }
        }
        Outcome::Done
    }

    fn unlock(&mut self, locked: &Locked) {
        self.locks.remove(locked);
        queue_lock::delete(&mut self.change.batch, locked);
    }
}
