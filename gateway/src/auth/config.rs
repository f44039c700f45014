//! The `auth` table of both servers' settings.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use proto::{
    acl::{self, AddressRange},
    users::{Account, Record, Secret},
};
use serde::{Deserialize, Serialize};
use yaml_rust2::{Yaml, YamlLoader};

use super::{clock::ClockRule, keys};

/// Whether requests are checked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuthMode {
    #[default]
    Off,
    /// Refusals are logged, and take effect only for the administration of users.
    Audit,
    Enforce,
}

/// Documented in [`keys`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AuthConfig {
    pub mode: AuthMode,
    pub secret_file: PathBuf,
    pub initial_user_file: PathBuf,
    #[serde(with = "humantime_serde")]
    pub max_clock_skew: Duration,
    pub client_utc_offsets: String,
    pub trusted_proxies: String,
}

impl Default for AuthConfig {
    fn default() -> Self {
        Self {
            mode: AuthMode::Off,
            secret_file: PathBuf::new(),
            initial_user_file: PathBuf::new(),
            max_clock_skew: Duration::from_mins(5),
            client_utc_offsets: "any".to_owned(),
            trusted_proxies: String::new(),
        }
    }
}

/// A security setting that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key} = {value:?}: {why}")]
pub struct InvalidSetting {
    pub key: &'static str,
    pub value: String,
    pub why: String,
}

impl InvalidSetting {
    pub(crate) fn new(key: &'static str, value: &str, why: impl Into<String>) -> Self {
        Self { key, value: value.to_owned(), why: why.into() }
    }
}

impl AuthConfig {
    pub(crate) fn clock_rule(&self) -> Result<ClockRule, InvalidSetting> {
        let offsets = &self.client_utc_offsets;
        ClockRule::new(self.max_clock_skew, offsets).ok_or_else(|| {
            let why = "expected any, or a list such as +00:00,+08:00";
            InvalidSetting::new(keys::CLIENT_UTC_OFFSETS.name, offsets, why)
        })
    }

    pub(crate) fn proxies(&self) -> Result<Vec<AddressRange>, InvalidSetting> {
        let listed = self.trusted_proxies.split([',', ';']).filter(|text| !text.trim().is_empty());
        listed.map(str::parse).collect::<Result<_, acl::InvalidAcl>>().map_err(|error| {
            InvalidSetting::new(
                keys::TRUSTED_PROXIES.name,
                &self.trusted_proxies,
                error.to_string(),
            )
        })
    }
}

/// The super user of `auth.initial_user_file`, under a version that any other record outranks.
///
/// # Errors
/// The file cannot be read, or holds no valid user. The text quotes nothing of it.
pub fn read_initial_user(path: &Path) -> Result<Record, InvalidSetting> {
    let invalid = |why: String| {
        InvalidSetting::new(keys::INITIAL_USER_FILE.name, &path.to_string_lossy(), why)
    };
    let bytes = std::fs::read(path).map_err(|error| invalid(error.to_string()))?;
    let documents = YamlLoader::load_from_str(&encoding_rs::UTF_8.decode(&bytes).0)
        .map_err(|error| invalid(format!("invalid YAML in line {}", error.marker().line())))?;
    let text = |key: &str| match documents.first().map(|document| &document[key]) {
        Some(Yaml::String(text)) => Ok(text.clone()),
        _ => Err(invalid(format!("expected {key}: \"TEXT\"; a number needs the quotes"))),
    };
    let name = text("accessKey")?;
    let secret = Some(Secret { key: text("secretKey")? });
    let account = Account { secret, super_user: true, ..Account::default() };
    acl::check_user_name(&name)
        .and_then(|()| acl::check_account(&account))
        .map_err(|error| invalid(error.to_string()))?;
    Ok(Record { name, version: 1, account: Some(account) })
}
