//! The latest deletions of topics and consumer groups. Without them, a broker group would copy a
//! deleted specification back from one that has not deleted it yet.

use std::collections::BTreeMap;

use super::keys::tombstone::{self, Kind};
use crate::machine::base::{Core, DigestHasher, level};
use crate::store::{self, Kv};

/// Beyond it, the tombstone with the lowest version is forgotten.
const CAPACITY: usize = 4096;

/// For each name, a version that no part of the deleted specification exceeds.
#[derive(Debug)]
pub(crate) struct Tombstones(BTreeMap<(Kind, String), u64>);

impl Tombstones {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        tombstone::load(kv).map(Self)
    }

    /// 0 if there is none.
    pub(super) fn version(&self, kind: Kind, name: &str) -> u64 {
        self.0.get(&(kind, name.to_owned())).copied().unwrap_or(0)
    }

    pub(crate) fn has_topic(&self, name: &str) -> bool {
        !self.0.is_empty() && self.version(Kind::Topic, name) > 0
    }

    /// `version` is the highest of the deleted parts. Versions are times, so log time also covers
    /// the changes that this broker group has missed.
    pub(super) fn add(&mut self, core: &mut Core, kind: Kind, name: &str, version: u64) {
        if core.level < level::SPECS {
            return;
        }
        let version = version.max(core.stamp.0).max(self.version(kind, name));
        tombstone::put(&mut core.batch, kind, name, version);
        self.0.insert((kind, name.to_owned()), version);
        if self.0.len() > CAPACITY
            && let Some((oldest, _)) = self.0.iter().min_by_key(|(_, version)| **version)
        {
            let oldest = oldest.clone();
            tombstone::delete(&mut core.batch, oldest.0, &oldest.1);
            self.0.remove(&oldest);
        }
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.0.iter().fold(fold, |fold, ((kind, name), version)| {
            fold.word(*kind as u64).bytes(name.as_bytes()).word(*version)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::Script;

    #[test]
    fn only_the_latest_are_kept() {
        let mut script = Script::new();
        let state = &mut script.state;
        state.core.level = level::SPECS;
        for version in 1..=CAPACITY as u64 + 2 {
            let name = format!("t{version}");
            state.catalog.tombstones.add(&mut state.core, Kind::Topic, &name, version);
        }
        let tombstones = script.restarted().state.catalog.tombstones;
        assert_eq!(tombstones.0.len(), CAPACITY);
        assert_eq!(["t2", "t3"].map(|name| tombstones.version(Kind::Topic, name)), [0, 3]);
    }
}
