//! The NameServer's settings, validated before anything starts.
//!
//! Layers, later ones win: defaults, the file (`--config`, `RAFTMQ_CONFIG`), the environment
//! (`NAMESRV_ADDR`, then `RAFTMQ_...`), `--set KEY=VALUE`, flags. An unknown key is an error,
//! except
//! in the environment, where it is a warning.

mod args;
pub(crate) mod keys;
mod load;

use std::{path::PathBuf, time::Duration};

use gateway::{
    RouteMode, SecurityConfig,
    auth::{AuthConfig, InvalidSetting},
    layers::LayerError,
    otlp,
    remoting::RemotingConfig,
    server_config,
    transport::TlsMode,
};
use proto::address::split_address;
use serde::{Deserialize, Serialize};

pub use self::{args::Args, load::EffectiveConfig};
#[doc(hidden)]
pub use crate::compat::{load, load_with_warnings, print};

/// The settings, documented in `keys.rs`. This struct is released and can gain no field: a new
/// setting is a [`gateway::server_config::Setting`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    pub listen: String,
    pub metrics: String,
    pub console: String,
    pub console_hosts: String,
    pub addresses: String,
    pub workers: usize,
    pub route: RouteConfig,
    pub auth: AuthConfig,
    pub remoting: RemotingConfig,
    pub tls: TlsFiles,
    pub limits: Limits,
    pub tracing: TracingConfig,
    pub otlp: OtlpConfig,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RouteConfig {
    pub mode: String,
}

/// With empty paths, a self-signed certificate is generated at startup.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    pub certificates: PathBuf,
    pub key: PathBuf,
    pub ca_file: PathBuf,
    pub mode: TlsMode,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Limits {
    pub clients: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TracingConfig {
    pub filter: String,
    pub format: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OtlpConfig {
    pub endpoint: String,
    #[serde(with = "humantime_serde")]
    pub interval: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:9876".to_owned(),
            metrics: String::new(),
            console: String::new(),
            console_hosts: String::new(),
            addresses: String::new(),
            workers: server_config::default_workers(),
            route: RouteConfig { mode: RouteMode::default().to_string() },
            auth: AuthConfig::default(),
            remoting: RemotingConfig::default(),
            tls: TlsFiles::default(),
            limits: Limits { clients: gateway::CLIENTS_MAX },
            tracing: TracingConfig { filter: "info".to_owned(), format: "text".to_owned() },
            otlp: OtlpConfig {
                endpoint: String::new(),
                interval: server_config::OTLP_INTERVAL_DEFAULT,
            },
        }
    }
}

/// The settings are invalid. Nothing was started.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error(transparent)]
    Layer(#[from] LayerError),
    #[error("{0}")]
    Parse(Box<figment::Error>),
    #[error("{key} = {value:?}: {why}")]
    Invalid { key: &'static str, value: String, why: String },
    #[error("tls.certificates and tls.key are needed together")]
    HalfTls,
}

impl From<figment::Error> for ConfigError {
    fn from(error: figment::Error) -> Self {
        Self::Parse(Box::new(error))
    }
}

impl From<InvalidSetting> for ConfigError {
    fn from(InvalidSetting { key, value, why }: InvalidSetting) -> Self {
        Self::Invalid { key, value, why }
    }
}

impl Config {
    /// Checks each value, and the constraints between them.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let invalid = |key, value: &str, why: &str| {
            Err(ConfigError::Invalid { key, value: value.to_owned(), why: why.to_owned() })
        };
        let is_address = |text: &str| split_address(text).is_some();
        let listeners = self.listeners();
        if !listeners.iter().all(|address| is_address(address)) {
            return invalid("listen", &self.listen, "expected HOST:PORT, or HOST:PORT,HOST:PORT");
        }
        server_config::check_distinct_listeners(listeners)?;
        if !self.metrics.is_empty() && !is_address(&self.metrics) {
            return invalid("metrics", &self.metrics, "expected HOST:PORT");
        }
        if !self.console.is_empty() && !is_address(&self.console) {
            return invalid("console", &self.console, "expected HOST:PORT");
        }
        if let Err(why) = raftmq_console::check_hosts(&self.console_hosts) {
            return invalid("console_hosts", &self.console_hosts, why);
        }
        if self.address_list().iter().any(|address| !is_address(address)) {
            return invalid("addresses", &self.addresses, "expected HOST:PORT;HOST:PORT");
        }
        if self.workers == 0 {
            return invalid("workers", "0", "at least one thread is required");
        }
        if self.limits.clients == 0 {
            return invalid("limits.clients", "0", "must be greater than 0");
        }
        if let Err(error) = self.route_mode() {
            return invalid("route.mode", &self.route.mode, &error.to_string());
        }
        if !matches!(self.tracing.format.as_str(), "text" | "json") {
            return invalid("tracing.format", &self.tracing.format, "expected text or json");
        }
        server_config::check_otlp(&self.otlp.endpoint, self.otlp.interval)?;
        let files = [&self.tls.certificates, &self.tls.key];
        if files.iter().filter(|path| path.as_os_str().is_empty()).count() == 1 {
            return Err(ConfigError::HalfTls);
        }
        self.security().validate()?;
        Ok(self.remoting.validate_for(self.listeners().len())?)
    }

    pub(crate) fn security(&self) -> SecurityConfig<'_> {
        let TlsFiles { certificates: certificate_file, key: key_file, ca_file, mode } = &self.tls;
        SecurityConfig { auth: &self.auth, tls_mode: *mode, certificate_file, key_file, ca_file }
    }

    /// The parsed `route.mode`.
    pub fn route_mode(&self) -> Result<RouteMode, gateway::UnknownRouteMode> {
        self.route.mode.parse()
    }

    /// The parsed `otlp.endpoint`; `None` if export is off.
    pub fn otlp_endpoint(&self) -> Result<Option<otlp::Endpoint>, String> {
        server_config::parse_otlp_endpoint(&self.otlp.endpoint)
    }

    /// The addresses of `listen`, in order.
    pub fn listeners(&self) -> Vec<&str> {
        self.listen.split([',', ';']).map(str::trim).collect()
    }

    /// All NameServers of the cluster; only this one if `addresses` is empty.
    pub fn address_list(&self) -> Vec<String> {
        let listed = self.addresses.split([';', ',']).map(str::trim).filter(|a| !a.is_empty());
        let list: Vec<String> = listed.map(str::to_owned).collect();
        if list.is_empty() { vec![self.listeners()[0].to_owned()] } else { list }
    }
}
