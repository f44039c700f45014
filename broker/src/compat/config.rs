//! Command-line arguments and settings.

use std::collections::BTreeMap;

#[doc(hidden)]
pub use proto::address::check_address;

pub use crate::node::config::{
    Addresses, AdminConfig, Args, Command, Config, ConfigError, Convert, EffectiveConfig, Entry,
    FaultConfig, Flush, Limits, Loaded, LogConfig, MergedConfig, OtlpConfig, Peers, PerListener,
    RaftConfig, ReadConfig, ReadMode, RouteConfig, RouteMode, ShutdownConfig, Size, TlsFiles,
    TracingConfig, TracingFormat, TransactionConfig,
};

#[doc(hidden)]
pub use self::{EffectiveConfig as Book, MergedConfig as LaidOver};

#[doc(hidden)]
pub fn load(
    args: &Args,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Config, ConfigError> {
    Ok(load_from(args, environment)?.config)
}

#[doc(hidden)]
pub fn load_from(
    args: &Args,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Loaded, ConfigError> {
    Ok(load_with_warnings(args, environment)?.0)
}

#[doc(hidden)]
pub fn load_with_warnings(
    args: &Args,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<(Loaded, Vec<String>), ConfigError> {
    let (effective, warnings) = EffectiveConfig::load(args, environment)?;
    Ok((effective.startup().clone(), warnings))
}

#[doc(hidden)]
pub fn print(config: &Config) -> String {
    EffectiveConfig::new(config.clone().into()).print()
}

impl EffectiveConfig {
    #[doc(hidden)]
    pub fn with(&self, live: &BTreeMap<String, String>) -> MergedConfig {
        self.merge(live)
    }
}
