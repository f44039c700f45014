//! Translates RocketMQ's `broker.conf` into settings. No translation weakens durability, and an
//! entry that would be unsafe to ignore is refused. docs/migration.md lists the keys.

use std::net::IpAddr;

use gateway::{
    layers::{Assignment, LayerError, Properties},
    remoting::VIP_KEY,
};
use proto::address::{join_address, split_address, strip_brackets};

use super::{
    Config,
    keys::SCHEMA,
    units::{Peers, dledger_id},
};

pub(super) const DEFAULT_PORT: u16 = 10911;
const DEFAULT_METRICS_PORT: u16 = 5557;
const ALL_INTERFACES: &str = "0.0.0.0";
const LOOPBACK: &str = "127.0.0.1";

/// RocketMQ's key and ours, where the value is the same. Later rows win.
const TEXTS: [(&str, &str); 5] = [
    ("brokerClusterName", "cluster"),
    ("dLegerGroup", "broker_name"),
    ("brokerName", "broker_name"),
    ("namesrvAddr", "namesrv"),
    ("storePathRootDir", "data_dir"),
];

/// RocketMQ's key, ours, and the unit of the number.
const NUMBERS: [(&str, &str, &str); 7] = [
    ("fileReservedTime", "log.retention_time", "h"),
    ("mappedFileSizeCommitLog", "log.segment_size", ""),
    ("defaultTopicQueueNums", "auto_create_queues", ""),
    ("timerMaxDelaySec", "max_delay", "s"),
    ("transactionTimeOut", "transaction.timeout", "ms"),
    ("transactionCheckInterval", "transaction.check_interval", "ms"),
    ("transactionCheckMax", "transaction.check_max", ""),
];

const NEEDS_PEERS: &str = "replicas form a Raft group and elect their master. List three nodes in each file, as dLegerPeers=n0-HOST:40911;n1-HOST:40911;n2-HOST:40911, and give each its dLegerSelfId";
const NEEDS_SECRET: &str = "no raft_secret_file: replicas on other machines will refuse this node. Add raft_secret_file=FILE to each file, with the same secret of at least 16 bytes";

/// The file's settings followed by those `given` elsewhere, which override them, and warnings.
pub(super) fn translate(
    mut file: Properties,
    mut given: Vec<Assignment>,
) -> Result<(Vec<Assignment>, Vec<String>), LayerError> {
    given.splice(..0, file.take_native(SCHEMA.keys()));
    let is_given = |key: &str| given.iter().any(|setting| setting.key == key);
    let mut translation = Translation { file, settings: Vec::new(), warnings: Vec::new() };
    translation.access_control(is_given("auth.mode"))?;
    translation.plain_values()?;
    translation.settings.extend(translation.file.take_tls()?);
    translation.durability()?;
    translation.metrics()?;
    translation.set(VIP_KEY.name, "true");
    let port = translation.port("listenPort", DEFAULT_PORT)?;
    let peer_host = translation.replication(port, is_given("raft_peers") || is_given("join"))?;
    // A peer listens on all interfaces unless its host is a loopback address.
    let is_remote = |host: &str| matches!(bind_host(host), ALL_INTERFACES | "::");
    if peer_host.as_deref().is_some_and(is_remote)
        && !is_given("raft_secret_file")
        && !is_given("auth.secret_file")
    {
        translation.warnings.push(NEEDS_SECRET.to_owned());
    }
    if !is_given("listen") {
        translation.listener(port, peer_host)?;
    }
    let Translation { file, mut settings, mut warnings } = translation;
    settings.extend(given);
    warnings.extend(file.ignored());
    Ok((settings, warnings))
}

struct Translation {
    file: Properties,
    settings: Vec<Assignment>,
    warnings: Vec<String>,
}

impl Translation {
    fn set(&mut self, key: &str, value: impl Into<String>) {
        self.settings.push(self.file.implied(key, value));
    }

    fn port(&mut self, key: &str, default: u16) -> Result<u16, LayerError> {
        self.file.take(key).map_or(Ok(default), |entry| entry.parse("a port number"))
    }

    /// A boolean entry, if it has this value.
    fn flag(&mut self, key: &str, value: bool) -> Result<Option<Assignment>, LayerError> {
        let Some(entry) = self.file.take(key) else { return Ok(None) };
        Ok((entry.parse::<bool>("true or false")? == value).then_some(entry))
    }

    fn access_control(&mut self, has_auth_mode: bool) -> Result<(), LayerError> {
        for key in ["aclEnable", "authenticationEnabled", "authorizationEnabled"] {
            if let Some(entry) = self.flag(key, true)?.filter(|_| !has_auth_mode) {
                return Err(refuse(
                    &entry,
                    "there are no users, so every client would be let in. Add the settings that mqadmin initSecurity prints (auth.mode=enforce), then create users with mqadmin importAcl or createUser",
                ));
            }
        }
        if let Some(entry) = self.file.take("brokerPermission")
            && !matches!(entry.value.as_str(), "6" | "7")
        {
            return Err(refuse(
                &entry,
                "the broker would be readable and writable. Remove this key and use mqadmin wipeWritePerm or updateTopicPerm",
            ));
        }
        if let Some(entry) = self.flag("autoCreateSubscriptionGroup", false)? {
            self.warnings
                .push(about(&entry, "not applied; consumer groups are created on first use"));
        }
        Ok(())
    }

    fn plain_values(&mut self) -> Result<(), LayerError> {
        for (theirs, ours) in TEXTS {
            self.settings
                .extend(self.file.take(theirs).map(|entry| entry.translated(ours, &entry.value)));
        }
        for (theirs, ours, unit) in NUMBERS {
            if let Some(entry) = self.file.take(theirs) {
                let number: u64 = entry.parse("a whole number")?;
                self.settings.push(entry.translated(ours, format!("{number}{unit}")));
            }
        }
        let auto_create = self.flag("autoCreateTopicEnable", false)?.is_none();
        self.set("auto_create_topics", auto_create.to_string());
        Ok(())
    }

    fn durability(&mut self) -> Result<(), LayerError> {
        if let Some(entry) = self.file.take("flushDiskType") {
            match entry.value.to_uppercase().as_str() {
                "SYNC_FLUSH" => {}
                "ASYNC_FLUSH" => self.warnings.push(about(
                    &entry,
                    "not applied; writes are synced unless flush=async is set",
                )),
                _ => return Err(entry.expected("SYNC_FLUSH or ASYNC_FLUSH")),
            }
        }
        // At this ratio RocketMQ deletes only expired files, so a low one must not cost messages.
        if let Some(entry) = self.file.take("diskMaxUsedSpaceRatio") {
            let percent = Config::default().log.disk_high.max(entry.parse("a percentage")?);
            self.settings.push(entry.translated("log.disk_high", percent.to_string()));
        }
        if let Some(entry) = self.flag("cleanFileForciblyEnable", false)? {
            self.settings.push(entry.translated("log.disk_high", "100"));
        }
        if let Some(entry) = self.file.take("storePathCommitLog") {
            self.warnings
                .push(about(&entry, "not applied; the log is stored under storePathRootDir"));
        }
        Ok(())
    }

    fn metrics(&mut self) -> Result<(), LayerError> {
        let Some(exporter) = self.file.take("metricsExporterType") else { return Ok(()) };
        if exporter.value.eq_ignore_ascii_case("PROM") {
            let host = self.file.take("metricsPromExporterHost").map(|entry| entry.value);
            let port = self.port("metricsPromExporterPort", DEFAULT_METRICS_PORT)?;
            self.set("metrics", address(host.as_deref().unwrap_or(ALL_INTERFACES), port));
        } else if !exporter.value.eq_ignore_ascii_case("DISABLE") {
            self.warnings
                .push(about(&exporter, "not applied; otlp.endpoint pushes OTLP over HTTP"));
        }
        Ok(())
    }

    /// Sets up the Raft group. Returns this node's host in `dLegerPeers`.
    fn replication(&mut self, port: u16, has_peers: bool) -> Result<Option<String>, LayerError> {
        let replicated = [
            self.file
                .take("brokerRole")
                .filter(|role| !role.value.eq_ignore_ascii_case("ASYNC_MASTER")),
            self.file.take("brokerId").filter(|id| id.value != "0"),
            self.flag("enableControllerMode", true)?,
            self.flag("enableDLegerCommitLog", true)?,
        ];
        let own = self.file.take("dLegerSelfId");
        if let Some(own) = &own {
            self.settings.push(own.translated("node_id", &own.value));
            if let Some(preferred) = self.file.take("preferredLeaderId") {
                self.set("raft.preferred_leader", (preferred.value == own.value).to_string());
            }
        }
        if has_peers {
            return Ok(None);
        }
        if let Some(peers) = self.file.take("dLegerPeers") {
            let own = own.ok_or_else(|| refuse(&peers, "dLegerSelfId must name this node"))?;
            return self.dledger(&peers, &own).map(Some);
        }
        if let Some(entry) = replicated.into_iter().flatten().chain(own).next() {
            return Err(refuse(&entry, NEEDS_PEERS));
        }
        let raft_port = self.port("haListenPort", port.wrapping_add(1))?;
        self.set("node_id", "1");
        self.set("raft_peers", format!("1={LOOPBACK}:{raft_port}"));
        self.warnings.push("no dLegerPeers: this broker has no replicas".to_owned());
        Ok(None)
    }

    fn dledger(&mut self, entry: &Assignment, own: &Assignment) -> Result<String, LayerError> {
        let peers: Peers = entry.value.parse().map_err(|why: String| refuse(entry, &why))?;
        let (host, port) = dledger_id(&own.value)
            .and_then(|id| split_address(peers.0.get(&id)?))
            .ok_or_else(|| own.expected("one of the ids in dLegerPeers"))?;
        self.settings.push(entry.translated("raft_peers", &entry.value));
        let host = strip_brackets(host);
        // A machine's own name often resolves to a loopback address.
        self.set("raft_listen", address(bind_host(host), port));
        Ok(host.to_owned())
    }

    fn listener(&mut self, port: u16, peer_host: Option<String>) -> Result<(), LayerError> {
        let port = self.port("grpcServerPort", port)?;
        let bind = self.file.take("bindAddress").map(|entry| entry.value);
        let host = self.file.take("brokerIP1").map(|entry| entry.value).or(peer_host);
        let host = host.or_else(|| bind.clone().filter(|bind| bind != ALL_INTERFACES));
        let host = host.unwrap_or_else(|| {
            self.warnings.push(format!(
                "no brokerIP1: this broker advertises {LOOPBACK}, which other machines cannot reach"
            ));
            LOOPBACK.to_owned()
        });
        self.set("listen", address(bind.as_deref().unwrap_or(bind_host(&host)), port));
        self.set("advertise", address(&host, port));
        Ok(())
    }
}

/// The host to bind in order to be reachable at `host`.
fn bind_host(host: &str) -> &str {
    match host.parse::<IpAddr>() {
        Ok(ip) if ip.is_loopback() => host,
        Ok(IpAddr::V6(_)) => "::",
        _ if host == "localhost" => host,
        _ => ALL_INTERFACES,
    }
}

/// A host that is already in brackets keeps them.
fn address(host: &str, port: u16) -> String {
    join_address(strip_brackets(host), port)
}

fn about(entry: &Assignment, advice: &str) -> String {
    format!("{} = {:?} in {}: {advice}", entry.key, entry.value, entry.origin)
}

fn refuse(entry: &Assignment, advice: &str) -> LayerError {
    LayerError::message(about(entry, advice))
}
