//! Queue locks of orderly consumers. Deleting a topic or group releases no lock, because its holder
//! may still be consuming.

use std::collections::{BTreeMap, BTreeSet};

use proto::Timestamp;

use crate::{
    clients::keys::{self, Lock, Locked},
    engine::{
        state::hasher::DigestHasher,
        store::{self, Kv},
    },
};

#[derive(Debug, Default)]
pub(crate) struct Locks {
    pub(super) held: BTreeMap<Locked, Lock>,
    pub(super) by_expiry: BTreeSet<(Timestamp, Locked)>,
}

impl Locks {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut locks = Self::default();
        keys::load(kv, |locked, lock| locks.insert(locked, lock))?;
        Ok(locks)
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.held.iter().fold(fold, |fold, ((group, queue), lock)| {
            let names = [group.as_str(), queue.topic.as_str(), lock.client.as_str()];
            let fold = names.iter().fold(fold, |fold, name| fold.bytes(name.as_bytes()));
            fold.word(queue.id.0.into()).word(lock.until.0)
        })
    }

    pub(super) fn insert(&mut self, locked: Locked, lock: Lock) {
        self.remove(&locked);
        self.by_expiry.insert((lock.until, locked.clone()));
        self.held.insert(locked, lock);
    }

    pub(super) fn remove(&mut self, locked: &Locked) {
        if let Some((locked, lock)) = self.held.remove_entry(locked) {
            self.by_expiry.remove(&(lock.until, locked));
        }
    }
}
