//! Released names that were replaced.

use std::net::SocketAddr;

use proto::registry::SnapshotResponse;

use crate::{
    config::{Args, Config, ConfigError, EffectiveConfig},
    server::NameServer,
    state::{State, WatchCursor},
};

#[doc(hidden)]
pub fn load(
    args: &Args,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Config, ConfigError> {
    Ok(load_with_warnings(args, environment)?.0)
}

#[doc(hidden)]
pub fn load_with_warnings(
    args: &Args,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<(Config, Vec<String>), ConfigError> {
    EffectiveConfig::load(args, environment).map(|(loaded, warnings)| (loaded.config, warnings))
}

#[doc(hidden)]
pub fn print(config: &Config) -> String {
    EffectiveConfig::from(config.clone()).print()
}

impl NameServer {
    #[doc(hidden)]
    pub fn pages_address(&self) -> Option<SocketAddr> {
        self.metrics_address()
    }
}

impl State {
    #[doc(hidden)]
    pub fn news(
        &self,
        cluster: &str,
        listener: usize,
        cursor: Option<&WatchCursor>,
    ) -> (SnapshotResponse, WatchCursor) {
        self.changes_since(cluster, listener, cursor)
    }
}
