//! The version of each shared setting.

use std::collections::BTreeMap;

use crate::{
    engine::store::{self, Kv},
    settings::{commands::SettingKey, keys},
};

/// The version of every versioned setting. Bounded by the number of consumer groups, topics and
/// quotas, with at most two each.
#[derive(Debug, Default)]
pub(crate) struct SettingVersions(pub(crate) BTreeMap<SettingKey, u64>);

impl SettingVersions {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut versions = BTreeMap::new();
        keys::setting::load(kv, |of, version| {
            versions.insert(of, version);
        })?;
        Ok(Self(versions))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&SettingKey, u64)> {
        self.0.iter().map(|(of, version)| (of, *version))
    }
}
