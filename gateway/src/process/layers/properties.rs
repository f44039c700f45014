//! RocketMQ's configuration files, which are Java properties.

use std::{collections::BTreeMap, path::Path, str::FromStr};

use java_properties::{LineContent, PropertiesIter};

use super::{Assignment, Keys, LayerError, read_text};

/// RocketMQ's key and ours.
const TLS_FILES: [(&str, &str); 3] = [
    ("tls.server.certPath", "tls.certificate_file"),
    ("tls.server.keyPath", "tls.key_file"),
    ("tls.server.trustCertPath", "tls.ca_file"),
];

/// The entries of a properties file that have not been translated yet.
#[derive(Debug)]
pub struct Properties {
    file: String,
    /// By lower-case key; the last duplicate wins, as in Java.
    entries: BTreeMap<String, Assignment>,
}

impl Properties {
    /// Reads a configuration file; `None` if it is meant as TOML.
    ///
    /// # Errors
    /// The file cannot be read or parsed.
    pub fn read(path: &Path) -> Result<Option<Self>, LayerError> {
        // A pipe can be read only once.
        if !path.is_file() {
            return Ok(None);
        }
        let text = read_text(path)?;
        if !is_properties(path, &text) {
            return Ok(None);
        }
        let file = path.display().to_string();
        let mut entries = BTreeMap::new();
        for line in PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8) {
            let line = line.map_err(|error| LayerError::message(format!("{file}: {error}")))?;
            let origin = format!("{file}:{}", line.line_number());
            if let LineContent::KVPair(key, value) = line.consume_content() {
                let value = value.trim().to_owned();
                entries.insert(key.to_lowercase(), Assignment { key, value, origin });
            }
        }
        entries.retain(|_, entry| !entry.value.is_empty());
        Ok(Some(Self { file, entries }))
    }

    /// Removes an entry, in any letter case.
    pub fn take(&mut self, key: &str) -> Option<Assignment> {
        self.entries.remove(&key.to_lowercase())
    }

    /// Removes and returns the entries that use this binary's own keys.
    pub fn take_native(&mut self, keys: Keys) -> Vec<Assignment> {
        let native = self.entries.extract_if(.., |_, entry| keys.has(keys.canonical(&entry.key)));
        native.map(|(_, entry)| entry).collect()
    }

    /// Removes RocketMQ's TLS entries and returns our settings for them.
    ///
    /// # Errors
    /// A mode is unknown.
    pub fn take_tls(&mut self) -> Result<Vec<Assignment>, LayerError> {
        let mut settings = Vec::new();
        for (theirs, ours) in TLS_FILES {
            settings.extend(self.take(theirs).map(|entry| entry.translated(ours, &entry.value)));
        }
        if let Some(entry) = self.take("tls.server.mode") {
            match entry.value.to_lowercase().as_str() {
                "disabled" | "permissive" => {}
                "enforcing" => settings.push(entry.translated("tls.mode", "required")),
                _ => return Err(entry.expected("disabled, permissive or enforcing")),
            }
        }
        if let Some(entry) = self.take("tls.server.need.client.auth") {
            match entry.value.to_lowercase().as_str() {
                "none" | "optional" => {}
                "require" => settings.push(entry.translated("tls.mode", "mutual")),
                _ => return Err(entry.expected("none, optional or require")),
            }
        }
        Ok(settings)
    }

    /// An assignment whose origin is the file rather than one entry.
    pub fn implied(&self, key: &str, value: impl Into<String>) -> Assignment {
        Assignment { key: key.to_owned(), value: value.into(), origin: self.file.clone() }
    }

    /// A warning that lists the remaining entries, if any.
    pub fn ignored(&self) -> Option<String> {
        let keys: Vec<&str> = self.entries.values().map(|entry| entry.key.as_str()).collect();
        (!keys.is_empty()).then(|| format!("{}: ignored keys: {}", self.file, keys.join(", ")))
    }
}

/// RocketMQ's keys are in camel case, and none of ours is.
fn is_properties(path: &Path, text: &str) -> bool {
    let has_camel_case_key = text.split(['\n', '\r']).any(|line| {
        let mut key =
            line.trim_start().chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '.');
        key.next().is_some() && key.any(|c| c.is_ascii_uppercase())
    });
    has_camel_case_key && path.extension().is_none_or(|extension| extension != "toml")
}

impl Assignment {
    /// Parses the value as a boolean or a number; `wanted` describes the accepted values.
    ///
    /// # Errors
    /// The value cannot be parsed.
    pub fn parse<T: FromStr>(&self, wanted: &'static str) -> Result<T, LayerError> {
        self.value.to_lowercase().parse().map_err(|_| self.expected(wanted))
    }

    /// The error for a value that is not `wanted`.
    pub fn expected(&self, wanted: &'static str) -> LayerError {
        let Self { key, value, origin } = self.clone();
        LayerError::BadValue { key, value, wanted, origin }
    }

    /// The setting that this entry translates to.
    #[must_use]
    pub fn translated(&self, key: &str, value: impl Into<String>) -> Self {
        Self {
            key: key.to_owned(),
            value: value.into(),
            origin: format!("{} ({})", self.origin, self.key),
        }
    }
}
