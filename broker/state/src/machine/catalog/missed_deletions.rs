//! The deletions that an operator requested for the whole cluster, and that some broker group missed.
//!
//! Only release 0.1.4 records them. Its log entries and its state must still give the same digest.

use std::collections::BTreeMap;

use super::commands::deletions::{DeletionSubject, MissedDeletion};
use super::keys::missed_deletion;
use super::keys::tombstone::Kind;
use crate::machine::base::{Core, DigestHasher};
use crate::store::{self, Kv};

/// Beyond it, the deletion with the lowest version is forgotten.
const CAPACITY: usize = 1024;

/// The latest one of each name.
#[derive(Debug)]
pub struct MissedDeletions(BTreeMap<DeletionSubject, MissedDeletion>);

impl MissedDeletions {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        missed_deletion::load(kv).map(Self)
    }

    /// 0 if there is none.
    pub fn version(&self, subject: &DeletionSubject) -> u64 {
        self.0.get(subject).map_or(0, |deletion| deletion.version)
    }

    /// Whether a deletion is neither recorded, nor so old that its record may have been forgotten.
    pub fn is_new(&self, subject: &DeletionSubject, version: u64) -> bool {
        let is_recent = || self.0.values().any(|known| known.version < version);
        version > self.version(subject) && (self.0.len() < CAPACITY || is_recent())
    }

    pub(crate) fn add(
        &mut self,
        core: &mut Core,
        subject: DeletionSubject,
        deletion: MissedDeletion,
    ) {
        missed_deletion::put(&mut core.batch, &subject, deletion);
        self.0.insert(subject, deletion);

        if self.0.len() > CAPACITY
            && let Some((oldest, _)) = self.0.iter().min_by_key(|(_, known)| known.version)
        {
            let oldest = oldest.clone();
            missed_deletion::delete(&mut core.batch, &oldest);
            self.0.remove(&oldest);
        }
    }

    pub(crate) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        for (subject, deletion) in &self.0 {
            let (kind, name) = subject.kind_and_name();
            fold = fold.word(kind.into()).bytes(name.as_bytes());
            fold = fold.word(deletion.version).word(deletion.time.0);
        }
        fold
    }
}

impl super::Catalog {
    /// Gives the tombstone of a deletion that came late the version of the original one. Later
    /// changes of the name must still be copied from the other broker groups.
    pub(crate) fn backdate_tombstone(
        &mut self,
        core: &mut Core,
        subject: &DeletionSubject,
        version: u64,
    ) {
        let (kind, name) = match subject {
            DeletionSubject::Topic(topic) => (Kind::Topic, topic.as_str()),
            DeletionSubject::Group(group) => (Kind::Group, group.as_str()),
        };

        if self.tombstones.version(kind, name) > version {
            self.tombstones.put(core, kind, name, version);
        }
    }
}
