//! All settings of one server: the fields of its `Config`, and its [`Setting`](super::Setting)s.

use std::collections::BTreeMap;

use figment::{Figment, providers::Serialized};
use serde::Serialize;
use serde_json::Value;

use super::{
    setting::{AnySetting, SettingValues},
    shared,
};
use crate::{
    auth::InvalidSetting,
    layers::{Key, Keys, Layers, Values, flat, text},
};

/// All settings of one server. It lives in a `static`.
#[derive(Debug)]
pub struct Schema {
    keys: Vec<Key>,
    settings: Vec<&'static dyn AnySetting>,
}

impl Schema {
    /// `fields` are the keys of the server's `Config`, plain keys first. The shared settings and the
    /// server's `own` are each placed at the end of their table.
    ///
    /// # Panics
    /// A key is declared twice, or a default is invalid.
    pub fn new(fields: &[&[Key]], own: &[&'static dyn AnySetting]) -> Self {
        let settings = [shared::SETTINGS, own].concat();
        let mut keys = fields.concat();
        for setting in &settings {
            let key = setting.key();
            assert!(keys.iter().all(|known| known.name != key.name), "{} is taken", key.name);
            assert_eq!(setting.check(setting.default()), Ok(()), "the default of {}", key.name);
            let last = keys.iter().rposition(|known| table(known) == table(&key));
            keys.insert(last.map_or(keys.len(), |last| last + 1), key);
        }
        Self { keys, settings }
    }

    /// Every key, in print order.
    pub fn keys(&'static self) -> Keys {
        Keys(&self.keys)
    }

    /// The `defaults` for [`Layers::new`]. A `Setting` is a string there, since it parses its own
    /// value.
    pub fn types(&self, config: &impl Serialize) -> BTreeMap<String, Value> {
        let mut types = flat(config);
        types
            .extend(self.settings.iter().map(|setting| (setting.key().name.to_owned(), "".into())));
        types
    }

    /// Every value by its dotted key, for printing and listing.
    pub fn flat(&self, config: &impl Serialize, values: &SettingValues) -> BTreeMap<String, Value> {
        let mut all = flat(config);
        for setting in &self.settings {
            all.insert(setting.key().name.to_owned(), to_value(values.text(*setting)));
        }
        all
    }

    /// Like [`Self::flat`], with each value as text.
    pub fn texts(&self, config: &impl Serialize, values: &SettingValues) -> Values {
        self.flat(config, values).into_iter().map(|(key, value)| (key, text(&value))).collect()
    }

    /// Moves the values of `Setting`s from `layers` into `values`, so that [`Layers::extract`] sees
    /// only fields of `Config`.
    ///
    /// # Errors
    /// A value is invalid.
    pub fn take(
        &'static self,
        layers: &mut Layers,
        values: &mut SettingValues,
    ) -> Result<(), InvalidSetting> {
        let configured: Value = layers.figment.extract().expect("layers hold JSON values");
        let mut fields = Figment::new();
        for (key, value) in flat(&configured) {
            if let Some(setting) = self.settings.iter().find(|setting| setting.key().name == key) {
                let name = setting.key().name;
                let text = match &value {
                    Value::Array(items) => Vec::from_iter(items.iter().map(text)).join(","),
                    value => text(value),
                };
                setting.check(&text).map_err(|why| InvalidSetting::new(name, &text, why))?;
                values.0.insert(name, text);
            } else if !(value.is_object() && self.keys().has_table(&key)) {
                // An empty table is dropped: `Config` may not have it.
                fields = fields.merge(Serialized::default(&key, value));
            }
        }
        layers.figment = fields;
        Ok(())
    }
}

fn table(key: &Key) -> Option<&str> {
    key.name.split_once('.').map(|(table, _)| table)
}

/// Booleans and integers are printed without quotes, like fields of those types.
fn to_value(text: &str) -> Value {
    let number = text.parse::<i64>().ok().filter(|number| number.to_string() == text);
    let bare = number.map(Value::from).or_else(|| text.parse().ok().map(Value::Bool));
    bare.unwrap_or_else(|| text.into())
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use serde::Deserialize;

    use super::{shared::TEST_SETTING, *};
    use crate::{
        layers::{assignments, key},
        server_config::Setting,
    };

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Config {
        name: String,
        limits: Limits,
    }

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Limits {
        clients: u32,
    }

    const PLAIN: Setting<String> = Setting::new("plain", "007", "Plain.", |text| Ok(text.into()));
    const SWITCH: Setting<bool> = Setting::new("new.switch", "false", "Switch.", |text| {
        text.parse().map_err(|_| "expected true or false".into())
    });
    const FIELDS: &[Key] = &[key("name", "Name."), key("limits.clients", "Clients.")];
    static SCHEMA: LazyLock<Schema> = LazyLock::new(|| Schema::new(&[FIELDS], &[&SWITCH, &PLAIN]));

    fn load(toml: &str, set: &[&str]) -> Result<(Config, SettingValues), String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, toml).unwrap();
        let set: Vec<String> = set.iter().map(ToString::to_string).collect();
        let given = assignments([], "", &set, []).unwrap();
        let (types, path) = (SCHEMA.types(&Config::default()), file.path().to_owned());
        let mut layers =
            Layers::new(SCHEMA.keys(), &types, Some(&path), given).map_err(|e| e.to_string())?;
        let mut values = SettingValues::default();
        SCHEMA.take(&mut layers, &mut values).map_err(|e| e.to_string())?;
        Ok((layers.extract(&Config::default()).map_err(|e| e.to_string())?, values))
    }

    #[test]
    fn a_shared_setting_is_loaded_beside_the_fields_of_its_table() {
        assert_eq!(load("", &[]).unwrap().1.get(&TEST_SETTING), 4096);
        let toml = "[limits]\nclients = 3\nshared = 512";
        let (config, values) = load(toml, &[]).unwrap();
        assert_eq!((config.limits.clients, values.get(&TEST_SETTING)), (3, 512));
        assert_eq!(load(toml, &["limits.shared=1MiB"]).unwrap().1.get(&TEST_SETTING), 1 << 20);
    }

    #[test]
    fn invalid_values_and_unknown_keys_are_refused() {
        let error = |toml| load(toml, &[]).unwrap_err();
        assert_eq!(error("new.switch = 1"), "new.switch = \"1\": expected true or false");
        assert!(error("new.swatch = true").contains("did you mean \"new.switch\""));
        assert!(error("new = true").contains("expected a table"));
        assert!(error("[name]").contains("name: expected text"));
        assert!(load("[new]\n[limits]", &[]).is_ok());
    }

    #[test]
    fn settings_are_printed_in_their_tables_and_can_be_loaded_again() {
        let (config, values) = load("", &["new.switch=true"]).unwrap();
        let printed = SCHEMA.keys().print(&SCHEMA.flat(&config, &values));
        let expected = "# Name.\nname = \"\"\n\n# Plain.\nplain = \"007\"\n\n\
            [limits]\n# Clients.\nclients = 0\n\n# Shared.\nshared = \"4KiB\"\n\n\
            [new]\n# Switch.\nswitch = true\n\n";
        assert_eq!(printed, expected);
        let (_, values) = load(&printed, &[]).unwrap();
        assert_eq!((values.get(&SWITCH), values.get(&PLAIN)), (true, "007".to_owned()));
    }

    #[test]
    #[should_panic(expected = "plain is taken")]
    fn a_key_cannot_be_declared_twice() {
        Schema::new(&[FIELDS], &[&PLAIN, &PLAIN]);
    }
}
