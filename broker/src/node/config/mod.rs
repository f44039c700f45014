//! The broker's settings, validated before anything starts.
//!
//! Layers, later ones win: built-in defaults, the `--dev` preset, the file (`--config`,
//! `RAFTMQ_CONFIG`), the environment (`NAMESRV_ADDR`, then `RAFTMQ_…`), `--set KEY=VALUE`, flags.
//! An unknown key is an error, except in the environment, where it is a warning.

mod args;
pub(crate) mod backup;
mod broker_conf;
mod convert;
mod default_dir;
mod effective;
mod error;
pub(crate) mod keys;
mod load;
mod proxy_json;
pub(crate) mod read_mode;
mod rocketmq;
mod units;
mod validate;

pub use args::{Args, Command};
pub use convert::Convert;
pub use effective::{EffectiveConfig, Entry, MergedConfig};
pub use error::ConfigError;
pub(crate) use keys::{DELAY_LEVELS, MAX_MESSAGE_SIZE};
pub use load::Loaded;
pub use units::{Addresses, Peers, PerListener, Size};

use std::{path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};

use crate::engine::fault::Hold;
use commitlog::Bug;
use gateway::{
    SecurityConfig, auth::AuthConfig, otlp::Endpoint, remoting::RemotingConfig, server_config,
    transport::TlsMode,
};
use raft::DiskFault;

/// Default number of queues of an auto-created topic.
const AUTO_CREATED_QUEUES: u32 = 8;

/// The broker's settings, documented in `keys.rs`. This struct is released and can gain no field: a
/// new setting is a [`gateway::server_config::Setting`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct Config {
    pub cluster: String,
    pub broker_name: String,
    pub node_id: u64,
    pub raft_peers: Peers,
    pub join: Addresses,
    pub raft_listen: String,
    pub raft_advertise: String,
    pub raft_secret_file: PathBuf,
    pub dev: bool,
    pub listen: PerListener,
    pub advertise: PerListener,
    pub namesrv: Addresses,
    pub metrics: String,
    pub console: String,
    pub console_hosts: String,
    pub data_dir: PathBuf,
    pub flush: Flush,
    pub workers: usize,
    pub auto_create_topics: bool,
    pub auto_create_queues: u32,
    #[serde(with = "humantime_serde")]
    pub max_delay: Duration,
    pub route: RouteConfig,
    pub read: ReadConfig,
    pub admin: AdminConfig,
    pub auth: AuthConfig,
    pub remoting: RemotingConfig,
    pub raft: RaftConfig,
    pub log: LogConfig,
    pub tls: TlsFiles,
    pub limits: Limits,
    pub transaction: TransactionConfig,
    pub shutdown: ShutdownConfig,
    pub tracing: TracingConfig,
    pub otlp: OtlpConfig,
    pub fault: FaultConfig,
}

/// When a message counts as written on a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Flush {
    /// After fsync. The default, and the only safe choice.
    Sync,
    /// After the write call: a power loss on a quorum loses acknowledged messages.
    Async,
}

/// The addresses in a route response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RouteMode {
    /// The address that the client dialled.
    AccessPoint,
    /// Producers spread over the replicas.
    Split,
    /// The leader's advertised address.
    Direct,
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

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct ReadConfig {
    pub mode: ReadMode,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct AdminConfig {
    pub secret_file: PathBuf,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct RouteConfig {
    pub mode: RouteMode,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct RaftConfig {
    #[serde(with = "humantime_serde")]
    pub heartbeat_interval: Duration,
    #[serde(with = "humantime_serde")]
    pub election_timeout_min: Duration,
    #[serde(with = "humantime_serde")]
    pub election_timeout_max: Duration,
    pub snapshot_rate: Size,
    pub scrub_rate: Size,
    #[serde(with = "humantime_serde")]
    pub scrub_interval: Duration,
    pub preferred_leader: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct LogConfig {
    pub segment_size: Size,
    #[serde(with = "humantime_serde")]
    pub retention_time: Duration,
    #[serde(with = "humantime_serde")]
    pub dead_letter_retention_time: Duration,
    pub retention_bytes: Size,
    pub disk_high: u64,
    pub disk_full: u64,
    pub disk_reserve: Size,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct TlsFiles {
    pub certificate_file: PathBuf,
    pub key_file: PathBuf,
    pub ca_file: PathBuf,
    pub mode: TlsMode,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct Limits {
    pub connections: usize,
    pub long_polls: usize,
    pub send_bytes: Size,
    pub receive_bytes: Size,
    pub timers_per_second: u32,
    #[serde(with = "humantime_serde")]
    pub invisible_min: Duration,
    pub clients: usize,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct TransactionConfig {
    #[serde(with = "humantime_serde")]
    pub timeout: Duration,
    #[serde(with = "humantime_serde")]
    pub check_interval: Duration,
    pub check_max: u32,
    #[serde(with = "humantime_serde")]
    pub max_age: Duration,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct ShutdownConfig {
    #[serde(with = "humantime_serde")]
    pub forward_for: Duration,
    #[serde(with = "humantime_serde")]
    pub finish_within: Duration,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct TracingConfig {
    pub filter: String,
    pub format: TracingFormat,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct FaultConfig {
    pub hold: String,
    pub disk: String,
    pub bug: String,
    pub level: u32,
    pub wire: u32,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the documentation users read is in keys.rs, one line a key")]
pub struct OtlpConfig {
    pub endpoint: String,
    #[serde(with = "humantime_serde")]
    pub interval: Duration,
}

/// The format of the log on stderr.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TracingFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            cluster: "DefaultCluster".into(),
            broker_name: String::new(),
            node_id: 0,
            raft_peers: Peers::default(),
            join: Addresses::default(),
            raft_listen: String::new(),
            raft_advertise: String::new(),
            raft_secret_file: PathBuf::new(),
            dev: false,
            listen: PerListener(vec!["127.0.0.1:8081".into()]),
            advertise: PerListener::default(),
            namesrv: Addresses::default(),
            metrics: String::new(),
            console: String::new(),
            console_hosts: String::new(),
            data_dir: "./data".into(),
            flush: Flush::Sync,
            workers: server_config::default_workers(),
            auto_create_topics: false,
            auto_create_queues: AUTO_CREATED_QUEUES,
            max_delay: proto::limits::DELAY,
            route: RouteConfig { mode: RouteMode::AccessPoint },
            read: ReadConfig { mode: ReadMode::Leader },
            admin: AdminConfig { secret_file: PathBuf::new() },
            raft: RaftConfig {
                heartbeat_interval: Duration::from_millis(200),
                election_timeout_min: Duration::from_millis(600),
                election_timeout_max: Duration::from_millis(1000),
                snapshot_rate: Size::mib(50),
                scrub_rate: Size::mib(8),
                scrub_interval: Duration::from_hours(24),
                preferred_leader: false,
            },
            log: LogConfig {
                segment_size: Size::mib(256),
                // RocketMQ's default.
                retention_time: Duration::from_hours(72),
                dead_letter_retention_time: Duration::from_hours(7 * 24),
                retention_bytes: Size(0),
                // RocketMQ's thresholds for forced cleanup and for refusing writes.
                disk_high: 85,
                disk_full: 90,
                disk_reserve: Size::mib(16 << 10),
            },
            tls: TlsFiles::default(),
            auth: AuthConfig::default(),
            remoting: RemotingConfig::default(),
            limits: Limits {
                connections: 10_000,
                long_polls: 100_000,
                send_bytes: Size::mib(64),
                receive_bytes: Size::mib(256),
                timers_per_second: 20_000,
                invisible_min: proto::limits::INVISIBLE_MIN,
                clients: 100_000,
            },
            // RocketMQ's defaults, except for `max_age`, which it does not have.
            transaction: TransactionConfig {
                timeout: Duration::from_secs(6),
                check_interval: Duration::from_secs(30),
                check_max: 15,
                max_age: Duration::from_hours(72),
            },
            shutdown: ShutdownConfig {
                forward_for: Duration::from_millis(500),
                finish_within: Duration::from_secs(3),
            },
            tracing: TracingConfig {
                filter: "info,openraft=error".into(),
                format: TracingFormat::Text,
            },
            otlp: OtlpConfig {
                endpoint: String::new(),
                interval: server_config::OTLP_INTERVAL_DEFAULT,
            },
            fault: FaultConfig::default(),
        }
    }
}

impl Config {
    /// The `--dev` preset: a self-contained single-node group.
    pub fn dev() -> Self {
        let mut remoting = RemotingConfig::default();
        remoting.vip = true;
        Config {
            dev: true,
            console: raftmq_console::DEV_ADDRESS.into(),
            remoting,
            broker_name: "broker-a".into(),
            node_id: 1,
            raft_peers: Peers::one(1, "127.0.0.1:40911"),
            auto_create_topics: true,
            ..Config::default()
        }
    }

    /// The parsed `fault.hold`: the point at which a test pauses this node.
    pub fn hold(&self) -> Result<Option<Hold>, String> {
        match self.fault.hold.as_str() {
            "" => Ok(None),
            _ if !commitlog::FAULT_INJECTION => Err("this build has no fault injection".into()),
            text => text.parse().map(Some),
        }
    }

    /// The parsed `fault.disk`: the disk operation of the log that a test makes fail.
    pub fn disk_fault(&self) -> Result<Option<DiskFault>, String> {
        match self.fault.disk.as_str() {
            "" => Ok(None),
            _ if !commitlog::FAULT_INJECTION => Err("this build has no fault injection".into()),
            text => text.parse().map(Some),
        }
    }

    /// The parsed `fault.bug`: the bug that a test injects.
    pub fn bug(&self) -> Result<Option<Bug>, String> {
        match self.fault.bug.as_str() {
            "" => Ok(None),
            _ if !commitlog::FAULT_INJECTION => Err("this build has no fault injection".into()),
            text => text.parse().map(Some),
        }
    }

    /// The parsed `otlp.endpoint`; `None` if export is off.
    pub fn otlp_endpoint(&self) -> Result<Option<Endpoint>, String> {
        server_config::parse_otlp_endpoint(&self.otlp.endpoint)
    }

    pub(crate) fn security(&self) -> SecurityConfig<'_> {
        let TlsFiles { certificate_file, key_file, ca_file, mode } = &self.tls;
        SecurityConfig { auth: &self.auth, tls_mode: *mode, certificate_file, key_file, ca_file }
    }

    /// The advertised address of each listener.
    pub fn advertised(&self) -> &[String] {
        if self.advertise.0.is_empty() { &self.listen.0 } else { &self.advertise.0 }
    }
}
