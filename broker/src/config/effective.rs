//! A node's effective settings: its startup settings, the replicated overrides that administrators
//! set at run time, and the origin of each value.

use std::collections::BTreeMap;

use gateway::layers::{Key, flat};
use serde_json::Value;

use super::{Config, ConfigError, Loaded, keys, load};

/// The origin of a value that was not set.
const DEFAULT: &str = "default";
/// The origin of a replicated override.
const REPLICATED: &str = "replicated";
/// The origin of a value that was set in code.
const PROGRAM: &str = "program";

/// A node's startup settings, over which replicated overrides are merged.
#[derive(Debug, Clone)]
pub struct EffectiveConfig {
    startup: Loaded,
}

/// The startup settings with the replicated overrides applied.
#[derive(Debug)]
pub struct MergedConfig {
    /// The settings in effect.
    pub config: Config,
    /// Overrides that conflict with this node's startup settings, with the reason; they are not
    /// applied.
    pub refused: Vec<(String, ConfigError)>,
}

/// A setting as it is listed to operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Dotted path.
    pub key: &'static str,
    /// As in the file, without quotation marks.
    pub value: String,
    /// `default`, `replicated`, or the file, variable or flag that set it.
    pub origin: String,
    /// Whether it can be changed at run time.
    pub live: bool,
    /// The help text, as in `--print-config`.
    pub meaning: &'static str,
}

impl EffectiveConfig {
    /// Whether `admin.secret_file` is set.
    pub(crate) fn has_admin_secret(&self) -> bool {
        !self.startup.config.admin.secret_file.as_os_str().is_empty()
    }

    /// The group's address in the routes of classic clients; may be empty.
    pub(crate) fn remoting_address(&self) -> &str {
        self.startup.config.remoting.group_address().unwrap_or_default()
    }

    /// Wraps startup settings. Those that [`Config`] has no field for keep their defaults.
    pub fn new(startup: Loaded) -> Self {
        EffectiveConfig { startup }
    }

    /// Applies the overrides `live` to the startup settings.
    pub fn merge(&self, live: &BTreeMap<String, String>) -> MergedConfig {
        let mut merged = MergedConfig { config: self.startup.config.clone(), refused: Vec::new() };
        for (key, value) in live {
            match set(&merged.config, key, value) {
                Ok(config) => merged.config = config,
                Err(why) => merged.refused.push((key.clone(), why)),
            }
        }
        merged
    }

    /// Checks an override on top of `live`. A `value` of `None` removes the override.
    ///
    /// # Errors
    /// The key is unknown or cannot be changed at run time, or the value is invalid.
    pub fn check(
        &self,
        live: &BTreeMap<String, String>,
        key: &str,
        value: Option<&str>,
    ) -> Result<(), ConfigError> {
        match value {
            Some(value) => set(&self.merge(live).config, key, value).map(drop),
            None => check_live(key),
        }
    }

    /// Every setting, in the order of `--print-config`.
    pub fn entries(&self, live: &BTreeMap<String, String>) -> Vec<Entry> {
        let merged = self.merge(live);
        let (values, defaults) = (flat(&merged.config), flat(&Config::default()));
        let refused = |key: &str| merged.refused.iter().any(|(refused, _)| refused == key);
        let origin = |key: &str| {
            if live.contains_key(key) && !refused(key) {
                return REPLICATED.to_owned();
            }
            let set = self.startup.origins.get(key).cloned();
            let unset = if values.get(key) == defaults.get(key) { DEFAULT } else { PROGRAM };
            set.unwrap_or_else(|| unset.to_owned())
        };
        let entry = |key: &Key| Entry {
            key: key.name,
            value: text(values.get(key.name).unwrap_or(&Value::Null)),
            origin: origin(key.name),
            live: keys::LIVE.contains(&key.name),
            meaning: key.doc,
        };
        let hidden = |key: &Key| keys::HIDDEN.contains(&key.name) && origin(key.name) == DEFAULT;
        keys::KEYS.0.iter().filter(|key| !hidden(key)).map(entry).collect()
    }
}

fn set(config: &Config, key: &str, value: &str) -> Result<Config, ConfigError> {
    check_live(key)?;
    load::set(config, key, value)
}

fn check_live(key: &str) -> Result<(), ConfigError> {
    if !keys::KEYS.has(key) {
        return Err(keys::KEYS.unknown(key.to_owned(), "the change".to_owned()).into());
    }
    if !keys::LIVE.contains(&key) {
        return Err(ConfigError::NotLive { key: key.to_owned(), live: keys::LIVE.join(", ") });
    }
    Ok(())
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::{io::Write, time::Duration};

    use clap::Parser;

    use super::*;
    use crate::config::{Args, load_from};

    fn none() -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    fn live(list: &[(&str, &str)]) -> BTreeMap<String, String> {
        list.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn origin(entries: &[Entry], key: &str) -> (String, String) {
        let entry = entries.iter().find(|entry| entry.key == key).expect("it is listed");
        (entry.value.clone(), entry.origin.clone())
    }

    #[test]
    fn each_value_is_listed_with_its_origin() {
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        write!(file, "max_delay = '2h'\n[log]\nretention_time = '5h'").expect("write");
        let path = file.path().to_str().expect("a path").to_owned();
        let args = ["broker", "--dev", "--config", &path, "--set", "limits.clients=7"];
        let args = Args::parse_from([&args[..], &["--listen", "127.0.0.1:1"]].concat());
        let environment = [("RAFTMQ_WORKERS".to_owned(), "3".to_owned())];
        let effective = EffectiveConfig::new(load_from(&args, environment).expect("good settings"));
        let entries = effective.entries(&live(&[("log.retention_time", "9h")]));
        let of = |key| origin(&entries, key);
        let pair = |value: &str, origin: &str| (value.to_owned(), origin.to_owned());
        assert_eq!(of("cluster"), pair("DefaultCluster", "default"));
        assert_eq!(of("broker_name"), pair("broker-a", "--dev"));
        assert_eq!(of("max_delay"), pair("2h", &path));
        assert_eq!(of("limits.clients"), pair("7", "--set"));
        assert_eq!(of("listen"), pair("127.0.0.1:1", "--listen"));
        assert_eq!(of("workers"), pair("3", "RAFTMQ_WORKERS"));
        assert_eq!(of("log.retention_time"), pair("9h", "replicated"));
        assert!(entries.iter().all(|entry| !entry.key.starts_with("fault.")));
    }

    #[test]
    fn what_is_laid_over_is_checked_like_everything_else() {
        let effective = EffectiveConfig::new(Config::dev().into());
        assert!(effective.check(&none(), "max_delay", Some("1h")).is_ok());
        assert!(effective.check(&none(), "max_delay", None).is_ok());
        for (key, value, expected) in [
            ("max_delya", "1h", "max_delay"),
            ("max_delay", "soon", "max_delay"),
            ("transaction.check_max", "many", "whole number"),
            ("transaction.check_interval", "1ms", "at least"),
            ("listen", "h:1", "restart"),
            ("fault.hold", "after Fire 1s", "restart"),
        ] {
            let refused = effective.check(&none(), key, Some(value)).expect_err(key).to_string();
            assert!(refused.contains(expected), "{key}: {refused}");
        }
    }

    #[test]
    fn what_does_not_go_with_a_nodes_own_settings_leaves_them_as_they_are() {
        let mut config = Config::dev();
        config.log.segment_size.0 = 1 << 30;
        let effective = EffectiveConfig::new(config.into());
        let all = live(&[("log.retention_bytes", "1GiB"), ("max_delay", "1h")]);
        let merged = effective.merge(&all);
        assert_eq!(merged.refused.len(), 1);
        assert_eq!(merged.config.log.retention_bytes.0, 0);
        assert_eq!(merged.config.max_delay, Duration::from_hours(1));
        assert_eq!(origin(&effective.entries(&all), "log.retention_bytes").1, "default");
    }

    #[test]
    fn every_key_that_can_be_changed_exists() {
        assert!(keys::LIVE.iter().all(|key| keys::KEYS.has(key)));
    }
}
