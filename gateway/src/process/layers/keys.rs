//! The keys that a program knows, each with its meaning.

use std::{collections::BTreeMap, fmt::Write};

use serde_json::Value;

use super::LayerError;

/// Farther than this, a suggestion would only confuse.
const LARGEST_DISTANCE: usize = 6;

/// Pairs of names for one setting; every program accepts both.
const SYNONYMS: [[&str; 2]; 2] =
    [["tls.certificate_file", "tls.certificates"], ["tls.key_file", "tls.key"]];

/// A setting and what it means.
#[derive(Debug, PartialEq, Eq)]
pub struct Key {
    /// Dotted path.
    pub name: &'static str,
    /// For the reader of `--print-config`.
    pub doc: &'static str,
}

/// A key, for tables of them.
pub const fn key(name: &'static str, doc: &'static str) -> Key {
    Key { name, doc }
}

/// All of a program, in the order in which they are printed: plain keys first, then tables.
#[derive(Debug, Clone, Copy)]
pub struct Keys(pub &'static [Key]);

impl Keys {
    /// True for a setting's full path.
    pub fn has(self, name: &str) -> bool {
        self.0.iter().any(|key| key.name == name)
    }

    /// This program's name for a setting that has several.
    pub(super) fn canonical(self, name: &str) -> &str {
        let mut synonyms = SYNONYMS.into_iter().filter(|pair| pair.contains(&name)).flatten();
        synonyms.find(|synonym| self.has(synonym)).unwrap_or(name)
    }

    /// True for a table of settings.
    pub(super) fn has_table(self, name: &str) -> bool {
        self.0.iter().any(|key| key.name.split_once('.').is_some_and(|(table, _)| table == name))
    }

    /// That no setting has this key, and which one may have been meant.
    pub fn unknown(self, key: String, origin: String) -> LayerError {
        let nearest = self.nearest(&key).map(str::to_owned);
        LayerError::UnknownKey { key, origin, nearest }
    }

    /// The known key that looks most like `unknown`, by its full path or its last part.
    fn nearest(self, unknown: &str) -> Option<&'static str> {
        let distance = |name: &str| {
            let leaf = name.rsplit('.').next().unwrap_or(name);
            strsim::levenshtein(unknown, name).min(strsim::levenshtein(unknown, leaf))
        };
        let farthest = LARGEST_DISTANCE.min(unknown.chars().count().div_ceil(2));
        let nearest = self.0.iter().map(|key| (distance(key.name), key.name)).min();
        nearest.filter(|(distance, _)| *distance <= farthest).map(|(_, name)| name)
    }

    /// The settings whose values are given, each below its meaning, as a file that could be read as
    /// a layer.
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
            // JSON's text of strings, numbers and booleans is TOML's too.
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
