//! Command lines of the servers, shared by the clusters of fault runs and of the cluster tests.
//!
//! A broker's command line is [`replica`], [`group`], either [`bootstrap`] or [`join`], and any
//! [`settings`].

use std::ffi::OsString;
use std::fmt::Display;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

// The ports of a server that has its own network namespace.
pub const CLIENT_PORT: u16 = 8081;
pub const METRICS_PORT: u16 = 5557;
/// Below the ephemeral range (`ip_local_port_range`): an outgoing connection on this port would
/// keep a replica from starting until a minute after it was closed.
pub const RAFT_PORT: u16 = 20911;

/// A NameServer's addresses.
#[must_use]
pub fn nameserver(client: SocketAddr, metrics: SocketAddr) -> Vec<OsString> {
    [flag("--listen", client), flag("--metrics", metrics)].concat()
}

/// A replica's id, addresses and data directory.
#[must_use]
pub fn replica(id: u64, client: SocketAddr, metrics: SocketAddr, data: &Path) -> Vec<OsString> {
    [
        flag("--node-id", id),
        flag("--listen", client),
        flag("--advertise", client),
        flag("--metrics", metrics),
        vec!["--data-dir".into(), data.into()],
    ]
    .concat()
}

/// The name of a broker group, and the NameServers that it registers with, if any.
#[must_use]
pub fn group(broker_name: &str, nameservers: &[SocketAddr]) -> Vec<OsString> {
    let mut arguments = flag("--broker-name", broker_name);
    if !nameservers.is_empty() {
        arguments.extend(flag("--namesrv", list(nameservers)));
    }
    arguments
}

/// The value of `--raft-peers` for these node ids and Raft addresses.
pub fn peers(peers: impl IntoIterator<Item = (u64, SocketAddr)>) -> String {
    list(peers.into_iter().map(|(id, address)| format!("{id}={address}")))
}

/// Makes a replica bootstrap its group with these [`peers`].
#[must_use]
pub fn bootstrap(peers: &str) -> Vec<OsString> {
    flag("--raft-peers", peers)
}

/// Makes a replica with the Raft address `raft` ask these members to add it to their group.
#[must_use]
pub fn join(members: &[SocketAddr], raft: SocketAddr) -> Vec<OsString> {
    [flag("--join", list(members)), flag("--raft-listen", raft)].concat()
}

/// One `--set` for each key and value.
pub fn settings(settings: &[(impl Display, impl Display)]) -> Vec<OsString> {
    settings.iter().flat_map(|(key, value)| flag("--set", format!("{key}={value}"))).collect()
}

/// Writes the secret that replicas on different machines need, and returns its path.
pub fn write_secret(directory: &Path) -> io::Result<PathBuf> {
    let path = directory.join("secret");
    fs::write(&path, "shared by the replicas of this test cluster\n")?;
    Ok(path)
}

fn flag(name: &str, value: impl Display) -> Vec<OsString> {
    vec![name.into(), value.to_string().into()]
}

fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}
