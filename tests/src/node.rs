//! One replica of a broker group: a `broker` process with its directory and its addresses.

use std::ffi::OsString;
use std::fmt;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result};
use jepsen::db::arguments::{CLIENT_PORT, METRICS_PORT, RAFT_PORT, replica};
use parking_lot::{Mutex, MutexGuard};
use raftmq_client::Credentials;

use crate::address::Host;
use crate::binaries;
use crate::eventually;
use crate::http;
use crate::process::{self, Process, wait_for_exit};
use crate::rpc::Rpc;
use crate::status::Status;
use crate::timeouts::CATCH_UP;

/// Timeout of a graceful shutdown.
pub const STOP: Duration = Duration::from_secs(15);

/// The listen addresses of one replica.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    pub client: SocketAddr,
    pub raft: SocketAddr,
    pub metrics: SocketAddr,
}

impl Addresses {
    /// Further ports on the same host.
    #[must_use]
    pub fn beside(client: SocketAddr, host: Host) -> Self {
        Self { client, raft: host.free_port(), metrics: host.free_port() }
    }

    /// The ports of a broker that has its own network namespace.
    #[must_use]
    pub fn at(machine: Ipv4Addr) -> Self {
        let port = |port| SocketAddr::from((machine, port));
        Self { client: port(CLIENT_PORT), raft: port(RAFT_PORT), metrics: port(METRICS_PORT) }
    }
}

/// A replica. Its directory and addresses stay the same across restarts.
pub struct Node {
    pub id: u64,
    pub addresses: Addresses,
    directory: PathBuf,
    process: Mutex<Process>,
    /// For the digest request, with `auth.mode = enforce`.
    credentials: OnceLock<Credentials>,
}

impl Node {
    /// Configures a replica; `arguments` are all but those for its id, addresses and directory.
    #[must_use]
    pub fn new(
        id: u64,
        addresses: Addresses,
        directory: PathBuf,
        log: PathBuf,
        arguments: Vec<OsString>,
    ) -> Self {
        let name = format!("broker {id}");
        let program = binaries::program("broker");
        let mut all = replica(id, addresses.client, addresses.metrics, &directory);
        all.extend(arguments);
        Self {
            id,
            addresses,
            directory,
            process: Mutex::new(Process::new(name, program, all, log)),
            credentials: OnceLock::new(),
        }
    }

    /// Replaces the arguments of the next start, those for id, addresses and directory aside.
    pub fn set_arguments(&self, arguments: Vec<OsString>) {
        let Addresses { client, metrics, .. } = self.addresses;
        let mut all = replica(self.id, client, metrics, &self.directory);
        all.extend(arguments);
        self.process().set_arguments(all);
    }

    /// The process, for operations that have no method here.
    ///
    /// # Panics
    /// When another test thread panicked while it held the process.
    pub fn process(&self) -> MutexGuard<'_, Process> {
        self.process.lock()
    }

    pub fn start(&self) {
        self.process().start();
    }

    /// SIGKILL.
    pub fn kill(&self) {
        self.process().kill();
    }

    /// SIGSTOP.
    pub fn pause(&self) {
        self.process().pause();
    }

    /// SIGCONT.
    pub fn resume(&self) {
        self.process().resume();
    }

    /// Sends SIGTERM and waits for the exit.
    ///
    /// # Panics
    /// If it does not exit in time.
    pub async fn stop(&self) -> ExitStatus {
        self.process().terminate();
        self.exit(STOP).await.expect("a graceful shutdown")
    }

    /// Waits for the process to exit.
    pub async fn exit(&self, budget: Duration) -> Result<ExitStatus> {
        wait_for_exit(&format!("{self:?}"), budget, || self.process().exit_now()).await
    }

    /// Kill, then start.
    pub fn restart(&self) {
        self.kill();
        self.start();
    }

    /// Deletes the node's data. It must be down.
    ///
    /// # Panics
    /// If it is running.
    pub fn wipe(&self) {
        assert!(!self.is_running(), "{self:?} is running");
        fs::remove_dir_all(&self.directory).expect("the data directory can be removed");
    }

    #[must_use]
    pub fn is_running(&self) -> bool {
        self.process().is_running()
    }

    /// Whether it is running and not paused.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.process().is_active()
    }

    /// The node's status; an error when it is down, paused or not ready.
    pub async fn status(&self) -> Result<Status> {
        anyhow::ensure!(self.is_active(), "not running");
        let metrics = self.addresses.metrics;
        tokio::task::spawn_blocking(move || Status::of(metrics)).await?
    }

    /// Waits until the process has written this text, beyond the first `before` bytes of its log.
    pub async fn says(&self, before: usize, text: &str) {
        eventually(&format!("{self:?} logs {text:?}"), CATCH_UP, async || {
            let log = self.process().log();
            let logged = log[before.min(log.len())..].contains(text);
            if logged { Ok(()) } else { Err(self.process().tail()) }
        })
        .await;
    }

    /// Whether `/ready` succeeds.
    pub async fn is_ready(&self) -> bool {
        self.is_active() && http::get_async(self.addresses.metrics, "/ready").await.is_ok()
    }

    /// One value of `/metrics`, summed over its labels.
    pub async fn metric(&self, name: &str) -> Result<f64> {
        metric(self.addresses.metrics, name).await
    }

    /// A client that talks to this node.
    #[must_use]
    pub fn rpc(&self) -> Rpc {
        Rpc::new(self.addresses.client)
    }

    /// Makes [`Self::digest`] sign as this user.
    pub fn sign_as(&self, user: Credentials) {
        self.credentials.get_or_init(|| user);
    }

    /// The digest of the state that this node has applied, and up to which index.
    pub async fn digest(&self) -> Result<(u64, String)> {
        let mut admin = self.rpc().signing(self.credentials.get().cloned()).signed_admin();
        let response = admin.digest(proto::admin::DigestRequest {}).await?.into_inner();
        Ok((response.applied_index, response.digest))
    }

    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Bytes that the process has caused to be sent to the storage layer since its start.
    pub fn bytes_written(&self) -> Result<u64> {
        self.io("write_bytes")
    }

    fn pid(&self) -> Result<u32> {
        self.process().pid().context("not running")
    }

    /// A counter of the process's `/proc/PID/io`.
    pub fn io(&self, key: &str) -> Result<u64> {
        let pid = self.pid()?;
        let io = fs::read_to_string(format!("/proc/{pid}/io")).context("per-process counters")?;
        let line = io.lines().find_map(|l| l.strip_prefix(key)?.strip_prefix(": "));
        Ok(line.with_context(|| format!("no {key} in the counters"))?.parse()?)
    }

    /// Resident memory in bytes.
    pub fn memory(&self) -> Result<u64> {
        process::resident_memory(self.pid()?)
    }

    /// The highest resident memory so far.
    pub fn peak_memory(&self) -> Result<u64> {
        process::peak_memory(self.pid()?)
    }

    /// Resident memory without mapped files.
    pub fn anonymous_memory(&self) -> Result<u64> {
        process::anonymous_memory(self.pid()?)
    }
}

/// One value of the `/metrics` at this address, summed over its labels.
pub(crate) async fn metric(address: SocketAddr, name: &str) -> Result<f64> {
    let metrics = http::get_async(address, "/metrics").await?;
    let labelled = format!("{name}{{");
    http::samples(&metrics)
        .filter(|(series, _)| *series == name || series.starts_with(&labelled))
        .map(|(_, value)| value)
        .reduce(|sum, value| sum + value)
        .with_context(|| format!("no metric {name}"))
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker {} at {}", self.id, self.addresses.client)
    }
}
