//! The latest deletions of topics, consumer groups and quotas. Without them, a broker group would
//! copy a deleted specification back from one that has not deleted it yet.

use std::collections::BTreeMap;

use proto::ConsumerGroup;
use proto::admin::{LimitedKind, Tombstone};

use super::keys::tombstone::{Kind, TombstoneSchema};
use crate::machine::base::{Core, DigestHasher, ExpiringTable, level};
use crate::store::{self, Kv};

/// Beyond it, the tombstone with the lowest version is forgotten.
const CAPACITY: usize = 4096;

/// For each name, a version that no part of the deleted specification exceeds.
#[derive(Debug)]
pub struct Tombstones {
    by_name: ExpiringTable<TombstoneSchema>,
}

impl Tombstones {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        Ok(Self { by_name: ExpiringTable::load(kv)? })
    }

    /// 0 if there is none.
    pub(super) fn version(&self, kind: Kind, name: &str) -> u64 {
        self.by_name.get(&(kind, name.to_owned())).copied().unwrap_or(0)
    }

    /// 0 if there is none.
    pub fn of_group(&self, group: &ConsumerGroup) -> u64 {
        self.version(Kind::Group, group.as_str())
    }

    /// Those of topics and consumer groups.
    pub fn of_specs(&self) -> Vec<Tombstone> {
        let mut all = Vec::new();
        for ((kind, name), version) in self.by_name() {
            let mut tombstone = Tombstone::default();
            tombstone.set_kind(match kind {
                Kind::Topic => LimitedKind::Topic,
                Kind::Group => LimitedKind::Group,
                Kind::TopicQuota | Kind::GroupQuota | Kind::ClientQuota | Kind::UserQuota => {
                    continue;
                }
            });
            tombstone.name.clone_from(name);
            tombstone.version = *version;
            all.push(tombstone);
        }
        all
    }

    pub fn by_name(&self) -> &BTreeMap<(Kind, String), u64> {
        &self.by_name
    }

    pub fn has_topic(&self, name: &str) -> bool {
        !self.by_name.is_empty() && self.version(Kind::Topic, name) > 0
    }

    /// `version` is the highest of the deleted parts. Versions are times, so log time also covers
    /// the changes that this broker group has missed.
    pub(super) fn add(&mut self, core: &mut Core, kind: Kind, name: &str, version: u64) {
        if core.level < level::SPECS {
            return;
        }
        let version = version.max(core.stamp.0).max(self.version(kind, name));
        self.put(core, kind, name, version);
    }

    /// Stores exactly this version.
    pub(super) fn put(&mut self, core: &mut Core, kind: Kind, name: &str, version: u64) {
        self.by_name.put(&mut core.batch, (kind, name.to_owned()), version);
        if self.by_name.len() > CAPACITY {
            self.by_name.pop_oldest(&mut core.batch);
        }
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.by_name.fold(fold)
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
        assert_eq!(tombstones.by_name.len(), CAPACITY);
        assert_eq!(["t2", "t3"].map(|name| tombstones.version(Kind::Topic, name)), [0, 3]);
    }
}
