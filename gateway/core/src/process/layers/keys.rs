//! The keys of a binary's settings, with their help texts.

use std::{collections::BTreeMap, fmt::Write};

use serde_json::Value;

use super::LayerError;

/// Maximum edit distance of a suggested key; a more distant one would only confuse.
const DISTANCE_MAX: usize = 6;

/// Pairs of names for one setting; every binary accepts both.
const SYNONYMS: [[&str; 2]; 2] =
    [["tls.certificate_file", "tls.certificates"], ["tls.key_file", "tls.key"]];

/// The effective value of each setting, as text.
pub type Values = BTreeMap<String, String>;

/// The name and help text of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Key {
    /// Dotted path.
    pub name: &'static str,
    /// The help text that `--print-config` shows.
    pub doc: &'static str,
}

/// Creates a [`Key`]; shorthand for key tables.
pub const fn key(name: &'static str, doc: &'static str) -> Key {
    Key { name, doc }
}

/// All keys of a binary, in print order: plain keys first, then tables.
#[derive(Debug, Clone, Copy)]
pub struct Keys(pub &'static [Key]);

impl Keys {
    /// Whether `name` is the full path of a setting.
    pub fn has(self, name: &str) -> bool {
        self.0.iter().any(|key| key.name == name)
    }

    /// This binary's name for a setting that has synonyms.
    pub(super) fn canonical(self, name: &str) -> &str {
        let mut synonyms = SYNONYMS.into_iter().filter(|pair| pair.contains(&name)).flatten();
        synonyms.find(|synonym| self.has(synonym)).unwrap_or(name)
    }

    /// Whether `name` is a table of settings.
    pub(crate) fn has_table(self, name: &str) -> bool {
        self.0.iter().any(|key| key.name.split_once('.').is_some_and(|(table, _)| table == name))
    }

    /// The error for an unknown key, with a suggestion if a known key is similar.
    pub fn unknown(self, key: String, origin: String) -> LayerError {
        let nearest = self.nearest(&key).map(str::to_owned);
        LayerError::UnknownKey { key, origin, nearest }
    }

    /// The known key that `unknown` is, apart from letter case and separators.
    pub(super) fn respelt(self, unknown: &str) -> Option<&'static str> {
        let letters = |name: &str| name.to_lowercase().replace(['.', '_', '-'], "");
        self.0.iter().map(|key| key.name).find(|name| letters(name) == letters(unknown))
    }

    /// The known key most similar to `unknown`, by its full path or its last part.
    pub(super) fn nearest(self, unknown: &str) -> Option<&'static str> {
        let distance = |name: &str| {
            let leaf = name.rsplit('.').next().unwrap_or(name);
            strsim::levenshtein(unknown, name).min(strsim::levenshtein(unknown, leaf))
        };
        let distance_max = DISTANCE_MAX.min(unknown.chars().count().div_ceil(2));
        let nearest = self.0.iter().map(|key| (distance(key.name), key.name)).min();
        nearest.filter(|(distance, _)| *distance <= distance_max).map(|(_, name)| name)
    }

    /// Formats `values` as a loadable TOML file, with the help text above each setting.
    pub fn print(self, values: &BTreeMap<String, Value>) -> String {
        let mut text = String::new();
        let mut table = "";
        for Key { name, doc } in self.0 {
            let Some(value) = values.get(*name) else { continue };
            let (own_table, leaf) = name.split_once('.').unwrap_or(("", name));
            if own_table != table {
                writeln!(text, "[{own_table}]").expect("a String takes any text");
                table = own_table;
            }
            for line in doc.lines() {
                writeln!(text, "# {line}").expect("a String takes any text");
            }
            // JSON strings, numbers and booleans are also valid TOML.
            writeln!(text, "{leaf} = {value}\n").expect("a String takes any text");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: Keys = Keys(&[
        key("listen", "Where."),
        key("log.segment_size", "How large."),
        key("raft.heartbeat_interval", "How often,\nand no more."),
    ]);

    #[test]
    fn a_slip_of_the_finger_is_recognised() {
        assert_eq!(KEYS.nearest("listne"), Some("listen"));
        assert_eq!(KEYS.nearest("segment_sise"), Some("log.segment_size"));
        assert_eq!(KEYS.nearest("raft.hartbeat_interval"), Some("raft.heartbeat_interval"));
        assert_eq!(KEYS.nearest("zzzzzzzzzzzzzzzz"), None);
    }

    #[test]
    fn what_is_printed_has_tables_and_meanings() {
        let values = [("listen", Value::from("a:1")), ("raft.heartbeat_interval", Value::from(5))];
        let values = values.map(|(key, value)| (key.to_owned(), value));
        let text = KEYS.print(&BTreeMap::from(values));
        let wanted = "# Where.\nlisten = \"a:1\"\n\n\
            [raft]\n# How often,\n# and no more.\nheartbeat_interval = 5\n\n";
        assert_eq!(text, wanted);
    }
}
