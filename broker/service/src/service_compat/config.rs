//! Command-line arguments and settings.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use commitlog::Bug;
use gateway_core::auth::AuthConfig;
use gateway_core::otlp::Endpoint;
use gateway_core::remoting::RemotingConfig;
use gateway_core::server_config::{ServerConfig, SettingValues, Table};
use gateway_core::transport::TlsMode;
use raft::DiskFault;
use serde::{Deserialize, Serialize};

use crate::replica::Settings;
use crate::settings::fault::Hold;
use crate::settings::{Reads, config as current};

#[doc(hidden)]
pub use proto::address::check_address;

pub use crate::settings::{
    Addresses, Args, Command, ConfigError, Convert, EffectiveConfig, Entry, Flush, Peers,
    PerListener, RouteMode, Size, TracingFormat,
};

#[doc(hidden)]
pub use self::{EffectiveConfig as Book, MergedConfig as LaidOver};

gateway_core::released_settings! {
    Config for current::Config {
        cluster: String, broker_name: String, node_id: u64, raft_peers: Peers, join: Addresses,
        raft_listen: String, raft_advertise: String, raft_secret_file: PathBuf, dev: bool,
        listen: PerListener, advertise: PerListener, namesrv: Addresses, metrics: String,
        console: String, console_hosts: String, data_dir: PathBuf, flush: Flush, workers: usize,
        auto_create_topics: bool, auto_create_queues: u32,
        #[serde(with = "humantime_serde")] max_delay: Duration, route: RouteConfig,
        read: ReadConfig, admin: AdminConfig, auth: AuthConfig, remoting: RemotingConfig,
        raft: RaftConfig, log: LogConfig, tls: TlsFiles, limits: Limits,
        transaction: TransactionConfig, shutdown: ShutdownConfig, tracing: TracingConfig,
        otlp: OtlpConfig, fault: FaultConfig,
    }
    ReadConfig for current::ReadConfig { mode: ReadMode }
    AdminConfig for current::AdminConfig { secret_file: PathBuf }
    RouteConfig for current::RouteConfig { mode: RouteMode }
    RaftConfig for current::RaftConfig {
        #[serde(with = "humantime_serde")] heartbeat_interval: Duration,
        #[serde(with = "humantime_serde")] election_timeout_min: Duration,
        #[serde(with = "humantime_serde")] election_timeout_max: Duration, snapshot_rate: Size,
        scrub_rate: Size, #[serde(with = "humantime_serde")] scrub_interval: Duration,
        preferred_leader: bool,
    }
    LogConfig for current::LogConfig {
        segment_size: Size, #[serde(with = "humantime_serde")] retention_time: Duration,
        #[serde(with = "humantime_serde")] dead_letter_retention_time: Duration,
        retention_bytes: Size, disk_high: u64, disk_full: u64, disk_reserve: Size,
    }
    TlsFiles for current::TlsFiles {
        certificate_file: PathBuf, key_file: PathBuf, ca_file: PathBuf, mode: TlsMode,
    }
    Limits for current::Limits {
        connections: usize, long_polls: usize, send_bytes: Size, receive_bytes: Size,
        timers_per_second: u32, #[serde(with = "humantime_serde")] invisible_min: Duration,
        clients: usize,
    }
    TransactionConfig for current::TransactionConfig {
        #[serde(with = "humantime_serde")] timeout: Duration,
        #[serde(with = "humantime_serde")] check_interval: Duration, check_max: u32,
        #[serde(with = "humantime_serde")] max_age: Duration,
    }
    ShutdownConfig for current::ShutdownConfig {
        #[serde(with = "humantime_serde")] forward_for: Duration,
        #[serde(with = "humantime_serde")] finish_within: Duration,
    }
    TracingConfig for current::TracingConfig { filter: String, format: TracingFormat }
    FaultConfig for current::FaultConfig {
        hold: String, disk: String, bug: String, level: u32, wire: u32,
    }
    OtlpConfig for current::OtlpConfig {
        endpoint: String, #[serde(with = "humantime_serde")] interval: Duration,
    }
}

/// The replica that serves pulls and queries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReadMode {
    /// The leader: a read sees every earlier write. Unless `read.mode` was set, any replica serves
    /// classic pulls.
    Leader,
    /// The replica that receives the request, up to its applied index.
    Follower,
}

impl From<Reads> for ReadMode {
    fn from(reads: Reads) -> Self {
        if reads == Reads::Follower { Self::Follower } else { Self::Leader }
    }
}

impl From<ReadMode> for Reads {
    fn from(mode: ReadMode) -> Self {
        if mode == ReadMode::Follower { Self::Follower } else { Self::Replica }
    }
}

impl Config {
    /// The `--dev` preset: a self-contained single-node group.
    pub fn dev() -> Self {
        current::Config::dev().into()
    }

    /// Checks the constraints that the fields' types do not enforce.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.current().validate()
    }

    fn current(&self) -> current::Config {
        self.clone().into()
    }
}

#[doc(hidden)]
impl Config {
    pub fn hold(&self) -> Result<Option<Hold>, String> {
        self.current().hold()
    }

    pub fn disk_fault(&self) -> Result<Option<DiskFault>, String> {
        self.current().disk_fault()
    }

    pub fn bug(&self) -> Result<Option<Bug>, String> {
        self.current().bug()
    }

    pub fn otlp_endpoint(&self) -> Result<Option<Endpoint>, String> {
        self.current().otlp_endpoint()
    }

    pub fn advertised(&self) -> &[String] {
        if self.advertise.0.is_empty() { &self.listen.0 } else { &self.advertise.0 }
    }
}

/// Settings, and for each key that was set, the file, variable, `--set` or flag that set it.
#[derive(Debug, Clone, PartialEq)]
pub struct Loaded {
    pub config: Config,
    pub origins: BTreeMap<String, String>,
}

impl From<Config> for Loaded {
    fn from(config: Config) -> Self {
        Loaded { config, origins: BTreeMap::new() }
    }
}

#[doc(hidden)]
#[derive(Debug)]
pub struct MergedConfig {
    pub config: Config,
    pub refused: Vec<(String, ConfigError)>,
}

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

#[doc(hidden)]
impl EffectiveConfig {
    pub fn new(Loaded { config, origins }: Loaded) -> Self {
        let mut written = SettingValues::default();
        match config.read.mode {
            ReadMode::Follower => written.set("read.mode", "follower"),
            ReadMode::Leader if origins.contains_key("read.mode") => {
                written.set("read.mode", "leader");
            }
            ReadMode::Leader => {}
        }
        let mut config = current::Config::from(config);
        config.parse(&written);
        Self::of(config, origins)
    }

    pub fn startup(&self) -> &Loaded {
        let loaded =
            || Loaded { config: self.config.clone().into(), origins: self.origins.clone() };
        let converted = self.converted.get_or_init(|| Box::new(loaded()));
        converted.downcast_ref().expect("nothing else is stored there")
    }

    pub fn values(&self) -> &SettingValues {
        self.config.written()
    }

    pub fn with(&self, live: &BTreeMap<String, String>) -> MergedConfig {
        self.merge(live)
    }

    pub fn merge(&self, live: &BTreeMap<String, String>) -> MergedConfig {
        self.merge_all(live).0
    }

    pub fn merge_all(&self, live: &BTreeMap<String, String>) -> (MergedConfig, SettingValues) {
        let merged = self.overridden(live);
        let values = merged.config.written().clone();
        (MergedConfig { config: merged.config.into(), refused: merged.refused }, values)
    }
}

impl Settings {
    /// Derives the settings from a node's configuration and its `advertised` address.
    pub fn new(loaded: Loaded, advertised: String) -> Self {
        Self::of(EffectiveConfig::new(loaded), advertised)
    }
}
