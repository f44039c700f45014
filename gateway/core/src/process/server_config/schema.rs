//! The keys and parsers of one server's settings.

use std::collections::BTreeMap;

use figment::{Figment, providers::Serialized};
use serde::Serialize;
use serde_json::Value;

use super::{AnySetting, SettingValues, Table};
use crate::{
    auth::InvalidSetting,
    layers::{Key, Keys, Layers, Values, flat, text},
};

/// The keys and parsers of one server's settings. It lives in a `static`.
#[derive(Debug)]
pub struct Schema {
    keys: Vec<Key>,
    settings: Vec<&'static dyn AnySetting>,
}

impl Schema {
    /// The schema of `T`.
    pub fn of<T: Table>() -> Self {
        let mut schema = Self { keys: Vec::new(), settings: Vec::new() };
        T::declare(&mut schema);
        schema
    }

    /// Adds a setting.
    ///
    /// # Panics
    /// Its key is taken.
    pub fn add_key(&mut self, name: &'static str, doc: &'static str) {
        assert!(self.keys.iter().all(|known| known.name != name), "{name} is taken");
        self.keys.push(Key { name, doc });
    }

    /// Gives a setting its parser.
    pub fn add_parser(&mut self, setting: &'static dyn AnySetting) {
        self.settings.push(setting);
    }

    /// Every key, in print order.
    pub fn keys(&'static self) -> Keys {
        Keys(&self.keys)
    }

    /// The `defaults` for [`Layers::new`]. A setting with a parser is a string there.
    pub fn types(&self, config: &impl Serialize) -> BTreeMap<String, Value> {
        let mut types = fields(config);
        types
            .extend(self.settings.iter().map(|setting| (setting.key().name.to_owned(), "".into())));
        types
    }

    /// Every value by its dotted key, for printing and listing.
    pub fn flat(&self, config: &impl Serialize, values: &SettingValues) -> BTreeMap<String, Value> {
        let mut all = fields(config);
        for setting in &self.settings {
            all.insert(setting.key().name.to_owned(), to_value(values.text(*setting)));
        }
        all
    }

    /// Like [`Self::flat`], with each value as text.
    pub fn texts(&self, config: &impl Serialize, values: &SettingValues) -> Values {
        self.flat(config, values).into_iter().map(|(key, value)| (key, text(&value))).collect()
    }

    /// Moves the values of the settings with a parser from `layers` into `values`. The others are
    /// left for [`Layers::extract`].
    ///
    /// # Errors
    /// A value is invalid.
    pub fn take(
        &'static self,
        layers: &mut Layers,
        values: &mut SettingValues,
    ) -> Result<(), InvalidSetting> {
        let configured: Value = layers.figment.extract().expect("layers hold JSON values");
        let mut rest = Figment::new();
        for (key, value) in flat(&configured) {
            if let Some(setting) = self.settings.iter().find(|setting| setting.key().name == key) {
                let name = setting.key().name;
                let text = match &value {
                    Value::Array(items) => Vec::from_iter(items.iter().map(text)).join(","),
                    value => text(value),
                };
                setting.check(&text).map_err(|why| InvalidSetting::new(name, &text, why))?;
                values.0.insert(name, text);
            } else if !self.keys().has_table(&key) {
                rest = rest.merge(Serialized::default(&key, value));
            } else if !value.is_object() {
                // Any value in place of a table is an error, but serde would accept an array.
                rest = rest.merge(Serialized::default(&key, false));
            }
        }
        layers.figment = rest;
        Ok(())
    }
}

/// The values that are serialized. A table whose rows all have parsers has none.
fn fields(config: &impl Serialize) -> BTreeMap<String, Value> {
    flat(config).into_iter().filter(|(_, value)| !value.is_object()).collect()
}

/// Booleans and integers are printed without quotes, like fields of those types.
fn to_value(text: &str) -> Value {
    let number = text.parse::<i64>().ok().filter(|number| number.to_string() == text);
    let bare = number.map(Value::from).or_else(|| text.parse().ok().map(Value::Bool));
    bare.unwrap_or_else(|| text.into())
}
