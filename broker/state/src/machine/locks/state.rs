//! Queue locks of orderly consumers. Deleting a topic or group releases no lock, because its holder
//! may still be consuming.

use std::collections::BTreeMap;

use proto::{ConsumerGroup, Topic};

use super::commands::QueueLocks;
use super::keys::{Lock, LockSchema, Locked};
use crate::machine::base::{ApplyContext, Core, DigestHasher, ExpiringTable, Outcome, limits};
use crate::machine::queues::Queues;
use crate::store::{self, Kv};

#[derive(Debug, Default)]
pub(crate) struct Locks {
    pub(crate) held: ExpiringTable<LockSchema>,
    counts: Counts,
}

/// The number of locks, by topic and consumer group; never 0.
#[derive(Debug, Default)]
struct Counts(BTreeMap<Topic, BTreeMap<ConsumerGroup, usize>>);

impl Counts {
    fn add(&mut self, locked: &Locked) {
        let groups = self.0.entry(locked.queue.topic.clone()).or_default();
        *groups.entry(locked.group.clone()).or_default() += 1;
    }

    fn remove(&mut self, locked: &Locked) {
        let groups = self.0.get_mut(&locked.queue.topic).expect("it was counted");
        let count = groups.get_mut(&locked.group).expect("it was counted");
        *count -= 1;

        if *count == 0 {
            groups.remove(&locked.group);
        }
        if groups.is_empty() {
            self.0.remove(&locked.queue.topic);
        }
    }
}

impl Locks {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let held = ExpiringTable::<LockSchema>::load(kv)?;
        let mut counts = Counts::default();
        held.keys().for_each(|locked| counts.add(locked));
        Ok(Self { held, counts })
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.held.fold(fold)
    }

    /// The consumer groups with a lock on a queue of the topic, even an expired one.
    pub(crate) fn groups_in(
        &self,
        topic: &Topic,
    ) -> impl Iterator<Item = &ConsumerGroup> + use<'_> {
        self.counts.0.get(topic).into_iter().flat_map(BTreeMap::keys)
    }

    /// Whether a consumer group is one of [`Self::groups_in`].
    pub(crate) fn has_any(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        self.counts.0.get(topic).is_some_and(|groups| groups.contains_key(group))
    }

    pub(crate) fn lock_queues(
        &mut self,
        core: &mut Core,
        queues: &Queues,
        at: ApplyContext,
        c: QueueLocks,
    ) -> Outcome {
        let has_expired = |until| until <= at.stamp;
        while let Some(expired) = self.held.pop_oldest_if(&mut core.batch, has_expired) {
            self.counts.remove(&expired);
        }

        let lock = Lock { until: at.stamp.plus(limits::QUEUE_LOCK), client: c.client };
        for queue in c.queues {
            let locked = Locked { group: c.group.clone(), queue };
            let current = self.held.get(&locked);
            let granted = match current {
                Some(held) => held.client == lock.client,
                None => {
                    self.held.len() < core.limits.queue_locks
                        && !queues.may_have_unknown_locks(core)
                }
            };
            if !granted {
                continue;
            }

            if current.is_none() {
                self.counts.add(&locked);
            }
            self.held.put(&mut core.batch, locked, lock.clone());
        }
        Outcome::Done
    }

    pub(crate) fn unlock_queues(&mut self, core: &mut Core, c: QueueLocks) -> Outcome {
        for queue in c.queues {
            let locked = Locked { group: c.group.clone(), queue };
            if self.held.get(&locked).is_some_and(|held| held.client == c.client) {
                self.held.delete(&mut core.batch, &locked);
                self.counts.remove(&locked);
            }
        }
        Outcome::Done
    }
}
