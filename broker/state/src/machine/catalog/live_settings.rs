//! Applies `PutLiveSetting`, and answers queries about live settings.

use std::collections::BTreeMap;

use super::{Catalog, commands::settings::PutLiveSetting, keys, keys::live_setting::LiveSetting};
use crate::machine::base::{Core, DigestHasher, Effect, Outcome, Rejection};
use crate::store::{self, Kv};

impl Catalog {
    /// The version with which a key was last set or unset; 0 if it never was.
    #[must_use]
    pub(crate) fn live_setting_version(&self, key: &str) -> u64 {
        self.live_settings.0.get(key).map_or(0, |setting| setting.version)
    }

    pub(crate) fn put_live_setting(&mut self, core: &mut Core, c: PutLiveSetting) -> Outcome {
        let current = self.live_setting_version(&c.key);
        if c.version < current {
            return Outcome::Rejected(Rejection::StaleVersion { current });
        }
        let all = &mut self.live_settings.0;
        if !all.contains_key(&c.key) && all.len() >= core.limits.live_settings as usize {
            return Outcome::Rejected(Rejection::TooManyLiveSettings {
                max: core.limits.live_settings,
            });
        }
        let setting = LiveSetting { version: c.version, value: c.value };
        keys::live_setting::put(&mut core.batch, &c.key, &setting);
        all.insert(c.key, setting);
        core.effects.push(Effect::LiveSettingChanged);
        Outcome::Done
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::Script;
    use crate::machine::apply::table::Command;
    use crate::machine::base::limits;

    fn put(version: u64, key: &str, value: Option<&str>) -> Command {
        let key = key.to_owned();
        let value = value.map(str::to_owned);
        Command::PutLiveSetting(PutLiveSetting { version, key, value })
    }

    fn all(script: &Script) -> Vec<(String, String)> {
        let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        script.state.live_settings().map(owned).collect()
    }

    #[test]
    fn the_higher_version_wins_and_a_late_call_brings_nothing_back() {
        let mut script = Script::new();
        let empty = script.state.digest();
        assert_eq!(script.execute(put(5, "max_delay", Some("1h"))), Outcome::Done);
        assert_ne!(script.state.digest(), empty);
        let mut script = script.restarted();
        assert_eq!(all(&script), [("max_delay".to_owned(), "1h".to_owned())]);
        assert_eq!(script.execute(put(6, "max_delay", None)), Outcome::Done);
        assert_eq!(all(&script), []);
        let stale = Outcome::Rejected(Rejection::StaleVersion { current: 6 });
        let mut script = script.restarted();
        assert_eq!(script.execute(put(5, "max_delay", Some("1h"))), stale);
        assert_eq!(all(&script), []);
    }

    #[test]
    fn there_is_a_bound() {
        let mut script = Script::new();
        for number in 0..limits::LIVE_SETTINGS {
            let outcome = script.execute(put(1, &format!("key-{number}"), Some("x")));
            assert_eq!(outcome, Outcome::Done);
        }
        let max = limits::LIVE_SETTINGS;
        let refused = Outcome::Rejected(Rejection::TooManyLiveSettings { max });
        assert_eq!(script.execute(put(1, "one-more", Some("x"))), refused);
        assert_eq!(script.execute(put(2, "key-0", Some("y"))), Outcome::Done);
    }
}
