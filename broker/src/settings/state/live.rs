//! The replicated live settings: broker settings changed at run time. The state only stores them.

use std::collections::BTreeMap;

use crate::{
    engine::{
        state::hasher::DigestHasher,
        store::{self, Kv},
    },
    settings::keys::{self, live_setting::LiveSetting},
};

/// Live settings by key.
#[derive(Debug, Default)]
pub(crate) struct LiveSettings(pub(crate) BTreeMap<String, LiveSetting>);

impl LiveSettings {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut all = BTreeMap::new();
        keys::live_setting::load(kv, |key, setting| {
            all.insert(key, setting);
        })?;
        Ok(Self(all))
    }

    pub(crate) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        for (key, LiveSetting { version, value }) in &self.0 {
            fold = fold.bytes(key.as_bytes()).word(*version).word(value.is_some().into());
            fold = fold.bytes(value.as_deref().unwrap_or_default().as_bytes());
        }
        fold
    }
}
