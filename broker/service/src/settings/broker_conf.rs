//! Translates RocketMQ's `broker.conf` into settings. No translation weakens durability, and an
//! entry that would be unsafe to ignore is refused. docs/migration/settings.md lists the keys.

use std::{fmt::Display, net::IpAddr};

use gateway_core::{
    layers::{
        Assignment, LayerError, Properties, Values,
        dialect::{BROKER, Dialect},
    },
    remoting::VIP_KEY,
    server_config::ServerConfig,
};
use proto::{
    address::{join_address, split_address, strip_brackets},
    limits::CLASSIC_BODY_BYTES,
};

use super::{
    Config,
    units::{Peers, dledger_id},
};

pub(super) const DEFAULT_PORT: u16 = 10911;
pub(super) const DEFAULT_METRICS_PORT: u16 = 5557;
const ALL_INTERFACES: &str = "0.0.0.0";
const LOOPBACK: &str = "127.0.0.1";

/// Earlier releases ignored these keys, so a value that is invalid here must not stop the broker.
const OPTIONAL: [&str; 5] = [
    "messageDelayLevel",
    "maxMessageSize",
    "maxTransferCountOnMessageInMemory",
    "slaveReadEnable",
    "diskSpaceWarningLevelRatio",
];

const NEEDS_PEERS: &str = "replicas form a Raft group and elect their master. `broker convert FILE` prints the files of an equivalent group, with dLegerPeers and dLegerSelfId";
const NEEDS_SECRET: &str = "no raft_secret_file: replicas on other machines will refuse this node. Add raft_secret_file=FILE to each file, with the same secret of at least 16 bytes";

/// The client ports of a proxy, which the broker takes over.
#[derive(Default)]
pub(super) struct ProxyListeners {
    pub(super) ports: Vec<u16>,
    /// The host to advertise if `broker.conf` names none.
    pub(super) host: Option<String>,
    /// There is no `broker.conf`, and so no client that knows its port.
    pub(super) are_all: bool,
}

/// Puts the file's settings before those `given` elsewhere, which override them.
pub(super) fn translate(
    mut file: Properties,
    given: &mut Vec<Assignment>,
    proxy: ProxyListeners,
) -> Result<Translation, LayerError> {
    given.splice(..0, file.take_native(Config::keys()));
    let is_given = |key: &str| given.iter().any(|setting| setting.key == key);
    let mut translation = Translation::new(file, &BROKER);
    translation.access_control(is_given("auth.mode"))?;
    translation.defaults();
    translation.durability()?;
    translation.mapped_keys()?;
    translation.settings.extend(translation.file.take_tls()?);
    translation.metrics()?;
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
        translation.listeners(port, peer_host, proxy)?;
    }
    given.splice(..0, translation.settings.drain(..));
    Ok(translation)
}

/// One of RocketMQ's files, with the entries that are not translated yet.
pub(super) struct Translation {
    pub(super) file: Properties,
    dialect: &'static Dialect,
    pub(super) settings: Vec<Assignment>,
    /// Settings that are applied only if they are valid, and not set elsewhere.
    pub(super) optional: Vec<Assignment>,
    warnings: Vec<String>,
}

impl Translation {
    pub(super) fn new(file: Properties, dialect: &'static Dialect) -> Self {
        Self { file, dialect, settings: Vec::new(), optional: Vec::new(), warnings: Vec::new() }
    }

    /// All warnings about the file, given the settings that are in effect.
    pub(super) fn into_warnings(self, values: &Values) -> Vec<String> {
        let Self { mut file, dialect, mut warnings, .. } = self;
        warnings.extend(dialect.review(&mut file, values));
        warnings.extend(file.take_misspelt(Config::keys(), values));
        warnings.extend(file.ignored());
        warnings
    }

    fn set(&mut self, key: &str, value: impl Into<String>) {
        self.settings.push(self.file.implied(key, value));
    }

    pub(super) fn port(&mut self, key: &str, default: u16) -> Result<u16, LayerError> {
        self.file.take(key).map_or(Ok(default), |entry| entry.parse("a port number"))
    }

    /// A boolean entry, if it has this value.
    pub(super) fn flag(
        &mut self,
        key: &str,
        value: bool,
    ) -> Result<Option<Assignment>, LayerError> {
        let Some(entry) = self.file.take(key) else { return Ok(None) };
        Ok((entry.parse::<bool>("true or false")? == value).then_some(entry))
    }

    /// Refuses a key that turns access control on, unless `auth.mode` is set as well.
    pub(super) fn require_users(&self, key: &str, has_auth_mode: bool) -> Result<(), LayerError> {
        match self.file.get(key) {
            Some(entry) if entry.parse::<bool>("true or false")? && !has_auth_mode => Err(refuse(
                entry,
                "there are no users, so every client would be let in. Add the settings that mqadmin initSecurity prints (auth.mode=enforce), then create users with mqadmin importAcl or createUser",
            )),
            _ => Ok(()),
        }
    }

    pub(super) fn access_control(&mut self, has_auth_mode: bool) -> Result<(), LayerError> {
        for key in ["aclEnable", "authenticationEnabled", "authorizationEnabled"] {
            self.require_users(key, has_auth_mode)?;
        }
        if let Some(entry) = self.file.take("brokerPermission")
            && !matches!(entry.value.as_str(), "6" | "7")
        {
            return Err(refuse(
                &entry,
                "the broker would be readable and writable. Remove this key and use mqadmin wipeWritePerm or updateTopicPerm",
            ));
        }
        Ok(())
    }

    /// Where RocketMQ's default differs from ours, or is another key's value.
    fn defaults(&mut self) {
        self.set("auto_create_topics", "true");
        self.set(VIP_KEY.name, "true");
        let group = self.file.take("dLegerGroup");
        self.settings.extend(group.map(|entry| entry.translated("broker_name", &entry.value)));
    }

    pub(super) fn mapped_keys(&mut self) -> Result<(), LayerError> {
        for mapping in self.dialect.mappings() {
            let entry = match mapping.theirs {
                "namesrvAddr" => self.take_without_comment(mapping.theirs),
                key => self.file.take(key),
            };
            let Some(entry) = entry else { continue };
            if entry.value.contains(" #") {
                self.warnings.push(about(&entry, "# starts a comment only at the start of a line"));
            }
            match (mapping.translate(&entry), OPTIONAL.contains(&mapping.theirs)) {
                (setting, false) => self.settings.push(setting?),
                (Ok(setting), true) => self.optional.push(setting),
                (Err(error), true) => self.warnings.push(not_applied(&error, mapping.ours)),
            }
        }
        Ok(())
    }

    /// Takes an address. In a properties file `#` is part of the value, but no address has one.
    fn take_without_comment(&mut self, key: &str) -> Option<Assignment> {
        let mut entry = self.file.take(key)?;
        if let Some((address, _)) = entry.value.split_once('#') {
            let address = address.trim().to_owned();
            let advice = format!("read as {address:?}; move the comment to a line of its own");
            self.warnings.push(about(&entry, &advice));
            entry.value = address;
        }
        Some(entry)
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

            // Sends would otherwise be refused below the ratio.
            let is_own_limit = self.file.get("diskSpaceWarningLevelRatio").is_some();
            if percent >= Config::default().log.disk_full && percent < 100 && !is_own_limit {
                self.settings.push(entry.translated("log.disk_full", percent.to_string()));
            }
        }
        if let Some(entry) = self.flag("cleanFileForciblyEnable", false)? {
            self.settings.push(entry.translated("log.disk_high", "100"));
        }
        if let Some(entry) = self.file.get("maxMessageSize")
            && entry.value.parse().is_ok_and(|bytes: usize| bytes > CLASSIC_BODY_BYTES)
        {
            let advice = format!("bodies over {CLASSIC_BODY_BYTES} bytes are refused all the same");
            self.warnings.push(about(entry, &advice));
        }
        if let Some(entry) = self.file.get("fileReservedTime").filter(|entry| entry.value == "0") {
            self.warnings.push(about(entry, "0 keeps messages forever here"));
        }
        Ok(())
    }

    pub(super) fn metrics(&mut self) -> Result<(), LayerError> {
        let Some(exporter) = self.file.take("metricsExporterType") else { return Ok(()) };
        if exporter.value.eq_ignore_ascii_case("PROM") {
            let host =
                self.take_without_comment("metricsPromExporterHost").map(|entry| entry.value);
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
        self.check_acknowledgements(1);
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
        self.check_acknowledgements(peers.0.len());
        let host = strip_brackets(host);
        // A machine's own name often resolves to a loopback address.
        self.set("raft_listen", address(bind_host(host), port));
        Ok(host.to_owned())
    }

    /// Warns if the file asks for more copies of a write than a majority of the replicas.
    fn check_acknowledgements(&mut self, replicas: usize) {
        let majority = replicas / 2 + 1;
        for key in ["inSyncReplicas", "minInSyncReplicas"] {
            if let Some(entry) = self.file.take(key)
                && entry.value.parse().is_ok_and(|copies: usize| copies > majority)
            {
                let advice = format!(
                    "not applied; a write is acknowledged once {majority} of {replicas} replicas have it"
                );
                self.warnings.push(about(&entry, &advice));
            }
        }
    }

    fn listeners(
        &mut self,
        port: u16,
        peer_host: Option<String>,
        proxy: ProxyListeners,
    ) -> Result<(), LayerError> {
        let own = self.port("grpcServerPort", port)?;
        let own = (!proxy.are_all).then_some(own);
        let mut ports = Vec::new();
        for port in own.into_iter().chain(proxy.ports) {
            if !ports.contains(&port) {
                ports.push(port);
            }
        }
        let bind = self.take_without_comment("bindAddress").map(|entry| entry.value);
        let host = self.take_without_comment("brokerIP1").map(|entry| entry.value);
        // As in RocketMQ, it only advertises: behind a port mapping, it is often a loopback address.
        let bind = bind.or_else(|| host.as_deref().map(|host| all_interfaces(host).to_owned()));
        let host = host.or(peer_host).or(proxy.host);
        let host = host.or_else(|| bind.clone().filter(|bind| bind != ALL_INTERFACES));
        let host = host.unwrap_or_else(|| {
            self.warnings.push(format!(
                "no brokerIP1: this broker advertises {LOOPBACK}, which other machines cannot reach"
            ));
            LOOPBACK.to_owned()
        });
        let list =
            |host| ports.iter().map(|port| address(host, *port)).collect::<Vec<_>>().join(",");
        self.set("listen", list(bind.as_deref().unwrap_or(bind_host(&host))));
        self.set("advertise", list(&host));
        Ok(())
    }
}

/// The host to bind in order to be reachable at `host`.
fn bind_host(host: &str) -> &str {
    match host.parse::<IpAddr>() {
        Ok(ip) if ip.is_loopback() => host,
        _ if host == "localhost" => host,
        _ => all_interfaces(host),
    }
}

/// The wildcard address of `host`'s address family.
fn all_interfaces(host: &str) -> &'static str {
    if host.contains(':') { "::" } else { ALL_INTERFACES }
}

/// A host that is already in brackets keeps them.
pub(super) fn address(host: &str, port: u16) -> String {
    join_address(strip_brackets(host), port)
}

/// The warning about an optional setting with an invalid value.
pub(super) fn not_applied(error: &impl Display, key: &str) -> String {
    format!("{error}; not applied, so {key} keeps its default")
}

fn about(entry: &Assignment, advice: &str) -> String {
    format!("{} = {:?} in {}: {advice}", entry.key, entry.value, entry.origin)
}

fn refuse(entry: &Assignment, advice: &str) -> LayerError {
    LayerError::message(about(entry, advice))
}
