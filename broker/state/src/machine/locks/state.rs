//! Queue locks of orderly consumers. Deleting a topic or group releases no lock, because its holder
//! may still be consuming.

use std::collections::{BTreeMap, BTreeSet};

use proto::{ConsumerGroup, Timestamp, Topic};

use super::commands::QueueLocks;
use super::keys::{self, Lock, Locked};
use crate::machine::base::{ApplyContext, Core, DigestHasher, Outcome, limits};
use crate::machine::queues::Queues;
use crate::store::{self, Kv};

#[derive(Debug, Default)]
pub(crate) struct Locks {
    pub(crate) held: BTreeMap<Locked, Lock>,
    by_expiry: BTreeSet<(Timestamp, Locked)>,
    /// The number of locks, by topic and consumer group; never 0.
    counts: BTreeMap<Topic, BTreeMap<ConsumerGroup, usize>>,
}

impl Locks {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut locks = Self::default();
        keys::load(kv, |locked, lock| locks.insert(locked, lock))?;
        Ok(locks)
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.held.iter().fold(fold, |fold, (Locked { group, queue }, lock)| {
            let names = [group.as_str(), queue.topic.as_str(), lock.client.as_str()];
            let fold = names.iter().fold(fold, |fold, name| fold.bytes(name.as_bytes()));
            fold.word(queue.id.0.into()).word(lock.until.0)
        })
    }

    /// The consumer groups with a lock on a queue of the topic, even an expired one.
    pub(crate) fn groups_in(
        &self,
        topic: &Topic,
    ) -> impl Iterator<Item = &ConsumerGroup> + use<'_> {
        self.counts.get(topic).into_iter().flat_map(BTreeMap::keys)
    }

    /// Whether a consumer group is one of [`Self::groups_in`].
    pub(crate) fn has_any(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        self.counts.get(topic).is_some_and(|groups| groups.contains_key(group))
    }

    pub(crate) fn insert(&mut self, locked: Locked, lock: Lock) {
        self.remove(&locked);

        let groups = self.counts.entry(locked.queue.topic.clone()).or_default();
        *groups.entry(locked.group.clone()).or_default() += 1;
        self.by_expiry.insert((lock.until, locked.clone()));
        self.held.insert(locked, lock);
    }

    pub(crate) fn remove(&mut self, locked: &Locked) {
        let Some((key, lock)) = self.held.remove_entry(locked) else { return };
        self.by_expiry.remove(&(lock.until, key));

        let groups = self.counts.get_mut(&locked.queue.topic).expect("it was counted");
        let count = groups.get_mut(&locked.group).expect("it was counted");
        *count -= 1;
        if *count == 0 {
            groups.remove(&locked.group);
        }
        if groups.is_empty() {
            self.counts.remove(&locked.queue.topic);
        }
    }
}

impl Locks {
    pub(crate) fn lock_queues(
        &mut self,
        core: &mut Core,
        queues: &Queues,
        at: ApplyContext,
        c: QueueLocks,
    ) -> Outcome {
        while let Some((until, locked)) = self.by_expiry.first().cloned()
            && until <= at.stamp
        {
            self.unlock(core, &locked);
        }
        let lock = Lock { until: at.stamp.plus(limits::QUEUE_LOCK), client: c.client };
        for queue in c.queues {
            let locked = Locked { group: c.group.clone(), queue };
            let granted = match self.held.get(&locked) {
                Some(held) => held.client == lock.client,
                None => {
                    self.held.len() < core.limits.queue_locks
                        && !queues.may_have_unknown_locks(core)
                }
            };
            if granted {
                keys::put(&mut core.batch, &locked, &lock);
                self.insert(locked, lock.clone());
            }
        }
        Outcome::Done
    }

    pub(crate) fn unlock_queues(&mut self, core: &mut Core, c: QueueLocks) -> Outcome {
        for queue in c.queues {
            let locked = Locked { group: c.group.clone(), queue };
            if self.held.get(&locked).is_some_and(|held| held.client == c.client) {
                self.unlock(core, &locked);
            }
        }
        Outcome::Done
    }

    fn unlock(&mut self, core: &mut Core, locked: &Locked) {
        self.remove(locked);
        keys::delete(&mut core.batch, locked);
    }
}
