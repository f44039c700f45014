//! A node's effective settings: its startup settings, the replicated overrides that administrators
//! set at run time, and the origin of each value.

use std::collections::BTreeMap;

use gateway::{
    layers::{Key, text},
    server_config::SettingValues,
};
use serde_json::Value;

use super::{
    Args, Config, ConfigError, Loaded, ReadMode,
    keys::{self, SCHEMA},
    load,
    read_mode::READ_MODE,
};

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
    values: SettingValues,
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

    /// The value of `raft.auto_replace`.
    pub fn auto_replaces(&self) -> bool {
        self.values.get(&keys::AUTO_REPLACE)
    }

    /// The value of `raft.balance_leaders`.
    pub(crate) fn balances_leaders(&self) -> bool {
        self.values.get(&keys::BALANCE_LEADERS)
    }

    /// The value of `log.retention_paused`.
    pub(crate) fn is_retention_paused(&self) -> bool {
        self.values.get(&keys::RETENTION_PAUSED)
    }

    /// The group's address for classic clients, or one for each listener; may be empty.
    pub(crate) fn remoting_address(&self) -> &str {
        self.startup.config.remoting.group_address().unwrap_or_default()
    }

    /// Wraps startup settings. Those that [`Config`] has no field for keep their defaults.
    pub fn new(startup: Loaded) -> Self {
        let mut values = SettingValues::default();
        match startup.config.read.mode {
            ReadMode::Follower => values.set(&READ_MODE, "follower"),
            ReadMode::Leader if startup.origins.contains_key("read.mode") => {
                values.set(&READ_MODE, "leader");
            }
            ReadMode::Leader => {}
        }
        EffectiveConfig { startup, values }
    }

    /// Loads and validates the startup settings, and returns them with warnings about ignored input.
    /// `environment` holds the variables of the process or of a test.
    ///
    /// # Errors
    /// A layer cannot be read, or a key or a value is invalid.
    pub fn load(
        args: &Args,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(Self, Vec<String>), ConfigError> {
        let (startup, values, warnings) = load::load_layers(args, environment)?;
        Ok((EffectiveConfig { startup, values }, warnings))
    }

    /// The startup settings that are fields of [`Config`], with the origins of all.
    pub fn startup(&self) -> &Loaded {
        &self.startup
    }

    /// The startup settings that are not fields of [`Config`].
    pub fn values(&self) -> &SettingValues {
        &self.values
    }

    /// The startup settings with their help texts, as a file that `--config` reads.
    pub fn print(&self) -> String {
        let (mut values, defaults) = (SCHEMA.flat(&self.startup.config, &self.values), defaults());
        values.retain(|key, value| {
            !keys::HIDDEN.contains(&key.as_str()) || defaults.get(key) != Some(value)
        });
        SCHEMA.keys().print(&values)
    }

    /// Applies the overrides `live` to the startup settings.
    pub fn merge(&self, live: &BTreeMap<String, String>) -> MergedConfig {
        self.merge_all(live).0
    }

    /// Like [`Self::merge`], and also returns the settings that are not fields of [`Config`].
    pub fn merge_all(&self, live: &BTreeMap<String, String>) -> (MergedConfig, SettingValues) {
        let mut values = self.values.clone();
        let mut merged = MergedConfig { config: self.startup.config.clone(), refused: Vec::new() };
        for (key, value) in live {
            match set(&merged.config, &values, key, value) {
                Ok(changed) => (merged.config, values) = changed,
                Err(why) => merged.refused.push((key.clone(), why)),
            }
        }
        (merged, values)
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
            Some(value) => {
                let (merged, values) = self.merge_all(live);
                set(&merged.config, &values, key, value).map(drop)
            }
            None => check_live(key),
        }
    }

    /// Every setting, in the order of `--print-config`.
    pub fn entries(&self, live: &BTreeMap<String, String>) -> Vec<Entry> {
        let (merged, values) = self.merge_all(live);
        let (values, defaults) = (SCHEMA.flat(&merged.config, &values), defaults());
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
        SCHEMA.keys().0.iter().filter(|key| !hidden(key)).map(entry).collect()
    }
}

fn defaults() -> BTreeMap<String, Value> {
    SCHEMA.flat(&Config::default(), &SettingValues::default())
}

fn set(
    config: &Config,
    values: &SettingValues,
    key: &str,
    value: &str,
) -> Result<(Config, SettingValues), ConfigError> {
    check_live(key)?;
    load::set(config, values, key, value)
}

fn check_live(key: &str) -> Result<(), ConfigError> {
    if !SCHEMA.keys().has(key) {
        return Err(SCHEMA.keys().unknown(key.to_owned(), "the change".to_owned()).into());
    }
    if !keys::LIVE.contains(&key) {
        return Err(ConfigError::NotLive { key: key.to_owned(), live: keys::LIVE.join(", ") });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{io::Write, time::Duration};

    use clap::Parser;

    use super::*;
    use crate::node::config::keys::TEST_SETTING;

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
        let (effective, _) = EffectiveConfig::load(&args, environment).expect("good settings");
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

    fn load(arguments: &[&str]) -> Result<EffectiveConfig, ConfigError> {
        Ok(EffectiveConfig::load(&Args::parse_from([&["broker"], arguments].concat()), [])?.0)
    }

    #[test]
    fn a_declared_setting_is_loaded_validated_printed_listed_and_overridden() {
        assert_eq!(load(&["--dev"]).expect("good settings").values().get(&TEST_SETTING), 4096);
        let error = load(&["--dev", "--set", "limits.test=big"]).expect_err("no size").to_string();
        assert!(error.starts_with("limits.test = ") && error.ends_with("--set)"), "{error}");

        let effective = load(&["--dev", "--set", "limits.test=512"]).expect("good settings");
        assert_eq!(effective.values().get(&TEST_SETTING), 512);
        assert!(effective.print().contains("# For tests.\ntest = 512\n\n[transaction]"));
        let listed = |live| origin(&effective.entries(live), "limits.test");
        let (none, overrides) = (none(), live(&[("limits.test", "1MiB"), ("max_delay", "1h")]));
        assert_eq!(listed(&none), ("512".into(), "--set".into()));

        assert!(effective.check(&none, "limits.test", Some("big")).is_err());
        assert_eq!(effective.merge_all(&overrides).1.get(&TEST_SETTING), 1 << 20);
        assert_eq!(listed(&overrides), ("1MiB".into(), "replicated".into()));
    }

    #[test]
    fn printed_settings_can_be_loaded_again() {
        let config = Config { cluster: "a \"quoted\" name".into(), ..Config::dev() };
        let printed = EffectiveConfig::new(config.clone().into()).print();
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        file.write_all(printed.as_bytes()).expect("write");
        let path = file.path().to_str().expect("a path");
        assert_eq!(load(&["--config", path]).expect("good settings").startup().config, config);
    }

    #[test]
    fn fault_settings_are_printed_only_when_set() {
        let print = |config: &Config| EffectiveConfig::new(config.clone().into()).print();
        let mut config = Config::dev();
        assert!(!print(&config).contains("[fault]"));
        config.fault.hold = "after Fire 1s".into();
        assert!(print(&config).contains("hold = \"after Fire 1s\""));
    }

    #[test]
    fn every_key_that_can_be_changed_exists() {
        assert!(keys::LIVE.iter().all(|key| SCHEMA.keys().has(key)));
    }
}
