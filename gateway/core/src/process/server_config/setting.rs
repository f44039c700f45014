//! The parser of a setting, and the texts that it is given.

use std::{collections::BTreeMap, fmt};

use crate::layers::{Key, key};

/// A setting with a parser, as [`declare_settings!`](crate::declare_settings) records it.
#[derive(Debug)]
pub struct Setting<T> {
    key: Key,
    default: &'static str,
    parse: fn(&str) -> Result<T, String>,
}

impl<T> Setting<T> {
    /// `name` is `key` or `table.key`, and `default` is written as for `--set`. `parse` converts and
    /// validates a value; its error says what is expected.
    pub const fn new(
        name: &'static str,
        default: &'static str,
        help: &'static str,
        parse: fn(&str) -> Result<T, String>,
    ) -> Self {
        Self { key: key(name, help), default, parse }
    }

    /// The parsed default.
    ///
    /// # Panics
    /// It is invalid.
    pub fn default_value(&self) -> T {
        (self.parse)(self.default).expect("a default is valid")
    }
}

/// A [`Setting`] of any type, for lists.
pub trait AnySetting: fmt::Debug + Sync {
    /// The name and help text.
    fn key(&self) -> Key;
    /// The default, as text.
    fn default(&self) -> &'static str;
    /// Validates a value.
    ///
    /// # Errors
    /// The reason the value is invalid.
    fn check(&self, text: &str) -> Result<(), String>;
}

impl<T: fmt::Debug> AnySetting for Setting<T> {
    fn key(&self) -> Key {
        self.key
    }

    fn default(&self) -> &'static str {
        self.default
    }

    fn check(&self, text: &str) -> Result<(), String> {
        (self.parse)(text).map(drop)
    }
}

/// The validated values of a server's [`Setting`]s. By default, none is set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SettingValues(pub(super) BTreeMap<&'static str, String>);

impl SettingValues {
    /// The configured value, or else the default. Each call parses it.
    ///
    /// # Panics
    /// The setting's default is invalid.
    pub fn get<T: fmt::Debug>(&self, setting: &Setting<T>) -> T {
        (setting.parse)(self.text(setting)).expect("values are validated when they are loaded")
    }

    pub(super) fn text(&self, setting: &dyn AnySetting) -> &str {
        self.0.get(setting.key().name).map_or(setting.default(), String::as_str)
    }
}
