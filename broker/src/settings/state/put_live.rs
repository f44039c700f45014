//! Applies `PutLiveSetting`, and answers queries about live settings.

use crate::{
    engine::{Effect, Outcome, Rejection, State},
    settings::{
        commands::PutLiveSetting,
        keys::{self, live_setting::LiveSetting},
    },
};

impl State {
    /// The active run-time overrides, by key.
    pub fn live_settings(&self) -> impl Iterator<Item = (&str, &str)> {
        self.live_settings.0.iter().filter_map(|(key, setting)| {
            setting.value.as_deref().map(|value| (key.as_str(), value))
        })
    }

    /// The version with which a key was last set or unset; 0 if it never was.
    #[must_use]
    pub fn live_setting_version(&self, key: &str) -> u64 {
        self.live_settings.0.get(key).map_or(0, |setting| setting.version)
    }

    pub(crate) fn put_live_setting(&mut self, c: PutLiveSetting) -> Outcome {
        let current = self.live_setting_version(&c.key);
        if c.version < current {
            return Outcome::Rejected(Rejection::StaleVersion { current });
        }
        let all = &mut self.live_settings.0;
        if !all.contains_key(&c.key) && all.len() >= self.limits.live_settings as usize {
            return Outcome::Rejected(Rejection::TooManyLiveSettings {
                max: self.limits.live_settings,
            });
        }
        let setting = LiveSetting { version: c.version, value: c.value };
        keys::live_setting::put(&mut self.change.batch, &c.key, &setting);
        all.insert(c.key, setting);
        self.change.effects.push(Effect::LiveSettingChanged);
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{
        Command,
        state::{limits, script::Script},
    };

    fn put(version: u64, key: &str, value: Option<&str>) -> Command {
        let (key, value) = (key.to_owned(), value.map(str::to_owned));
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
