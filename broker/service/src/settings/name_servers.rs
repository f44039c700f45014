//! The setting `namesrv`, the only one that a reload reads again.

use std::{fmt, path::Path};

use super::{
    Args, ConfigError, EffectiveConfig,
    effective::{DEFAULT, REPLICATED},
    load,
};

pub(crate) const KEY: &str = "namesrv";
/// The replicated record of the addresses that an override of [`KEY`] replaces. It is no setting.
pub(crate) const REPLACED_KEY: &str = "namesrv.replaced";

/// A value of `namesrv`, and its origin as `getBrokerConfig` shows it.
#[derive(Debug, Clone)]
pub struct NameServerList {
    pub addresses: Vec<String>,
    pub origin: String,
}

impl NameServerList {
    pub(crate) fn replicated(addresses: Vec<String>) -> Self {
        Self { addresses, origin: REPLICATED.to_owned() }
    }
}

/// The flags and variables from which the settings were loaded.
pub(crate) struct Sources {
    pub(super) args: Args,
    pub(super) environment: Vec<(String, String)>,
}

/// Shows nothing, because variables can hold secrets.
impl fmt::Debug for Sources {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Sources").finish_non_exhaustive()
    }
}

impl EffectiveConfig {
    /// The list that the node was started with.
    pub fn name_servers(&self) -> NameServerList {
        let origin = self.origins.get(KEY).map_or(DEFAULT, String::as_str);
        NameServerList { addresses: self.config.namesrv.0.clone(), origin: origin.to_owned() }
    }

    /// The list that the node would start with now. `None` if it has no file to read again; a pipe
    /// can be read only once.
    ///
    /// # Errors
    /// The file cannot be read, or a setting is invalid.
    pub fn read_name_servers(&self) -> Result<Option<NameServerList>, ConfigError> {
        let Some(sources) = &self.sources else { return Ok(None) };
        if !sources.args.config.as_deref().is_some_and(Path::is_file) {
            return Ok(None);
        }

        let (reloaded, _) = load::load_layers(&sources.args, sources.environment.clone())?;
        Ok(Some(reloaded.name_servers()))
    }
}
