//! Released names that were replaced.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use gateway_core::{
    RouteMode, UnknownRouteMode,
    auth::AuthConfig,
    otlp,
    remoting::RemotingConfig,
    server_config::{ServerConfig, SettingValues, Table},
    transport::TlsMode,
};
use proto::registry::SnapshotResponse;

use crate::{
    config::{self, Args, ConfigError, Settings, settings as current},
    server::{Error, NameServer},
    state::{State, WatchCursor},
};

gateway_core::released_settings! {
    Config for Settings {
        listen: String, metrics: String, console: String, console_hosts: String, addresses: String,
        workers: usize, route: RouteConfig, auth: AuthConfig, remoting: RemotingConfig,
        tls: TlsFiles, limits: Limits, tracing: TracingConfig, otlp: OtlpConfig,
    }
    RouteConfig for current::RouteConfig { mode: String }
    TlsFiles for current::TlsFiles {
        certificates: PathBuf, key: PathBuf, ca_file: PathBuf, mode: TlsMode,
    }
    Limits for current::Limits { clients: usize }
    TracingConfig for current::TracingConfig { filter: String, format: String }
    OtlpConfig for current::OtlpConfig {
        endpoint: String, #[serde(with = "humantime_serde")] interval: Duration,
    }
}

impl Config {
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.current().validate()
    }

    pub fn route_mode(&self) -> Result<RouteMode, UnknownRouteMode> {
        self.current().route_mode()
    }

    pub fn otlp_endpoint(&self) -> Result<Option<otlp::Endpoint>, String> {
        self.current().otlp_endpoint()
    }

    pub fn listeners(&self) -> Vec<&str> {
        config::listeners(&self.listen)
    }

    pub fn address_list(&self) -> Vec<String> {
        self.current().address_list()
    }

    fn current(&self) -> Settings {
        self.clone().into()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EffectiveConfig {
    pub config: Config,
    /// The settings that are not fields of `config`.
    pub values: SettingValues,
}

impl From<Config> for EffectiveConfig {
    fn from(config: Config) -> Self {
        Self { config, values: SettingValues::default() }
    }
}

impl EffectiveConfig {
    pub fn load(
        args: &Args,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(Self, Vec<String>), ConfigError> {
        let (settings, warnings) = Settings::load(args, environment)?;
        Ok((Self { values: settings.written().clone(), config: settings.into() }, warnings))
    }

    pub fn print(&self) -> String {
        self.current().print()
    }

    fn current(&self) -> Settings {
        let mut settings = self.config.current();
        settings.parse(&self.values);
        settings
    }
}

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
    config.current().print()
}

#[doc(hidden)]
impl NameServer {
    pub async fn bind(config: Config) -> Result<Self, Error> {
        Self::open(config.into()).await
    }

    pub async fn bind_with(effective: EffectiveConfig) -> Result<Self, Error> {
        Self::open(effective.current()).await
    }

    pub fn pages_address(&self) -> Option<SocketAddr> {
        self.metrics_address()
    }
}

#[doc(hidden)]
impl State {
    pub fn changes_since(
        &self,
        cluster: &str,
        listener: usize,
        cursor: Option<&WatchCursor>,
    ) -> (SnapshotResponse, WatchCursor) {
        self.next_response(cluster, listener, cursor, false)
    }

    pub fn news(
        &self,
        cluster: &str,
        listener: usize,
        cursor: Option<&WatchCursor>,
    ) -> (SnapshotResponse, WatchCursor) {
        self.changes_since(cluster, listener, cursor)
    }
}
