//! A node's effective settings: its startup settings, the replicated overrides that administrators
//! set at run time, and the origin of each value.

use std::{collections::BTreeMap, sync::Arc};

use gateway_core::{
    layers::{Assignment, Key, text},
    server_config::ServerConfig,
};
use serde_json::Value;

use super::{
    Args, Config, ConfigError,
    config::{HIDDEN, LIVE},
    load,
    name_servers::{self, Sources},
};

/// The origin of a value that was not set.
pub(super) const DEFAULT: &str = "default";
/// The origin of a replicated override.
pub(super) const REPLICATED: &str = "replicated";
/// The origin of a value that was set in code.
const PROGRAM: &str = "program";

/// A node's startup settings, over which replicated overrides are merged.
#[derive(Debug, Clone)]
pub struct EffectiveConfig {
    pub config: Config,
    /// For each key that was set: the file, variable, `--set` or flag that set it.
    pub(crate) origins: BTreeMap<String, String>,
    /// For a reload; `None` if the settings were made in code.
    pub(super) sources: Option<Arc<Sources>>,
}

/// For settings that were made in code.
impl From<Config> for EffectiveConfig {
    fn from(config: Config) -> Self {
        Self { config, origins: BTreeMap::new(), sources: None }
    }
}

/// The startup settings with the replicated overrides applied.
#[derive(Debug)]
pub(crate) struct Overridden {
    /// The settings in effect.
    pub(crate) config: Config,
    /// Overrides that conflict with this node's startup settings, with the reason; they are not
    /// applied.
    pub(crate) refused: Vec<(String, ConfigError)>,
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
        !self.config.admin.secret_file.as_os_str().is_empty()
    }

    /// The value of `raft.auto_replace`, which `raft.standby` implies.
    pub fn auto_replaces(&self) -> bool {
        self.config.raft.auto_replace || self.config.raft.standby
    }

    /// The group's address for classic clients while this replica leads, or one for each listener;
    /// may be empty.
    pub fn remoting_address(&self) -> &str {
        match self.config.classic.leader_advertise.as_str() {
            "" => self.config.remoting.group_address().unwrap_or_default(),
            own => own,
        }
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
        let environment: Vec<_> = environment.into_iter().collect();
        let (mut effective, warnings) = load::load_layers(args, environment.clone())?;
        effective.sources = Some(Arc::new(Sources { args: args.clone(), environment }));
        Ok((effective, warnings))
    }

    /// The startup settings with their help texts, as a file that `--config` reads.
    pub fn print(&self) -> String {
        let mut values = self.config.flat();
        let defaults = Config::default().flat();
        values.retain(|key, value| {
            !HIDDEN.contains(&key.as_str()) || defaults.get(key) != Some(value)
        });
        Config::keys().print(&values)
    }

    /// Applies the overrides `live` to the startup settings.
    pub(crate) fn overridden(&self, live: &BTreeMap<String, String>) -> Overridden {
        let mut merged = Overridden { config: self.config.clone(), refused: Vec::new() };
        // The replica decides whether the override of the NameServers applies to this node.
        let skipped = [name_servers::KEY, name_servers::REPLACED_KEY];
        for (key, value) in live.iter().filter(|(key, _)| !skipped.contains(&key.as_str())) {
            match set(&merged.config, key, value) {
                Ok(changed) => merged.config = changed,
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
            Some(value) => set(&self.overridden(live).config, key, value).map(drop),
            None => check_live(key),
        }
    }

    /// Every setting, in the order of `--print-config`.
    pub fn entries(&self, live: &BTreeMap<String, String>) -> Vec<Entry> {
        let merged = self.overridden(live);
        let values = merged.config.flat();
        let defaults = Config::default().flat();
        let refused = |key: &str| merged.refused.iter().any(|(refused, _)| refused == key);
        let origin = |key: &str| {
            if live.contains_key(key) && !refused(key) {
                return REPLICATED.to_owned();
            }
            let set = self.origins.get(key).cloned();
            let unset = if values.get(key) == defaults.get(key) { DEFAULT } else { PROGRAM };
            set.unwrap_or_else(|| unset.to_owned())
        };
        let entry = |key: &Key| Entry {
            key: key.name,
            value: text(values.get(key.name).unwrap_or(&Value::Null)),
            origin: origin(key.name),
            live: LIVE.contains(&key.name),
            meaning: key.doc,
        };
        let hidden = |key: &Key| HIDDEN.contains(&key.name) && origin(key.name) == DEFAULT;
        Config::keys().0.iter().filter(|key| !hidden(key)).map(entry).collect()
    }
}

fn set(config: &Config, key: &str, value: &str) -> Result<Config, ConfigError> {
    check_live(key)?;
    let [key, value, origin] = [key, value, "the change"].map(str::to_owned);
    load::assign(config, Assignment { key, value, origin })
}

fn check_live(key: &str) -> Result<(), ConfigError> {
    if !Config::keys().has(key) {
        return Err(Config::keys().unknown(key.to_owned(), "the change".to_owned()).into());
    }
    if !LIVE.contains(&key) {
        return Err(ConfigError::NotLive { key: key.to_owned(), live: LIVE.join(", ") });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{io::Write, time::Duration};

    use clap::Parser;

    use super::*;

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
        let effective = EffectiveConfig::from(Config::dev());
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
        let effective = EffectiveConfig::from(config);
        let all = live(&[("log.retention_bytes", "1GiB"), ("max_delay", "1h")]);
        let merged = effective.overridden(&all);
        assert_eq!(merged.refused.len(), 1);
        assert_eq!(merged.config.log.retention_bytes.0, 0);
        assert_eq!(merged.config.max_delay, Duration::from_hours(1));
        assert_eq!(origin(&effective.entries(&all), "log.retention_bytes").1, "default");
    }

    fn load(arguments: &[&str]) -> Result<EffectiveConfig, ConfigError> {
        Ok(EffectiveConfig::load(&Args::parse_from([&["broker"], arguments].concat()), [])?.0)
    }

    #[test]
    fn a_setting_with_a_parser_is_loaded_validated_printed_listed_and_overridden() {
        const KEY: &str = "log.retention_grace";
        let grace = |config: &Config| config.log.retention_grace.as_secs();
        let with = |value| load(&["--dev", "--set", &format!("{KEY}={value}")]);
        assert_eq!(grace(&load(&["--dev"]).expect("good settings").config), 60);
        let error = with("long").expect_err("no duration").to_string();
        assert!(error.starts_with(&format!("{KEY} = ")) && error.ends_with("--set)"), "{error}");

        let effective = with("90s").expect("good settings");
        assert_eq!(grace(&effective.config), 90);
        assert!(effective.print().contains("loses nothing.\nretention_grace = \"90s\"\n\n"));
        let listed = |live| origin(&effective.entries(live), KEY);
        let none = none();
        let overrides = live(&[(KEY, "2m"), ("max_delay", "1h")]);
        assert_eq!(listed(&none), ("90s".into(), "--set".into()));

        assert!(effective.check(&none, KEY, Some("long")).is_err());
        assert_eq!(grace(&effective.overridden(&overrides).config), 120);
        assert_eq!(listed(&overrides), ("2m".into(), "replicated".into()));
    }

    #[test]
    fn printed_settings_can_be_loaded_again() {
        let config = Config { cluster: "a \"quoted\" name".into(), ..Config::dev() };
        let printed = EffectiveConfig::from(config.clone()).print();
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        file.write_all(printed.as_bytes()).expect("write");
        let path = file.path().to_str().expect("a path");
        assert_eq!(load(&["--config", path]).expect("good settings").config.flat(), config.flat());
    }

    #[test]
    fn fault_settings_are_printed_only_when_set() {
        let print = |config: &Config| EffectiveConfig::from(config.clone()).print();
        let mut config = Config::dev();
        assert!(!print(&config).contains("[fault]"));
        config.fault.hold = "after Fire 1s".into();
        assert!(print(&config).contains("hold = \"after Fire 1s\""));
    }

    #[test]
    fn every_key_that_can_be_changed_exists() {
        assert!(LIVE.iter().all(|key| Config::keys().has(key)));
    }
}
