//! A test broker with its own ports and directory.

use std::{
    future::Future,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use broker::{Server, ServerError};
use broker_service::{
    replica::deletion_limits::has_recorded_limits,
    settings::{Config, Peers, PerListener, Size},
};
use gateway_core::LogLevel;
use proto::{Timestamp, clock::wall_now};
use raft::{Role, Runtimes};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{client::Client, clock};

/// Timeout for anything that a test waits for.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// Poll interval for a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct Node {
    server: Server,
    config: Config,
    dir: TempDir,
}

impl Node {
    /// Starts a single-node group that auto-creates topics, and waits until it is the leader.
    pub(crate) async fn start() -> Node {
        Node::with(|_| ()).await
    }

    /// The same with modified settings.
    pub(crate) async fn with(change: impl FnOnce(&mut Config)) -> Node {
        let dir = tempfile::tempdir().unwrap();
        let mut config = config(dir.path());
        change(&mut config);
        Node::started(config, dir).await
    }

    /// Waits for the commands of its start, after which only requests change the state.
    pub(crate) async fn settled(self) -> Node {
        let view = self.server.broker().view();
        eventually("the limits are recorded", || async { has_recorded_limits(view).then_some(()) })
            .await;
        self
    }

    /// Makes lowered retention limits apply at once.
    pub(crate) async fn without_retention_grace(self) -> Node {
        let key = "log.retention_grace".to_owned();
        let value = Some("0s".to_owned());
        self.server
            .broker()
            .replica
            .put_live_setting(key, value, 0, Instant::now() + TIMEOUT)
            .await
            .unwrap();
        self
    }

    async fn started(config: Config, dir: TempDir) -> Node {
        let server = start(config.clone()).await.unwrap();
        let mut role = server.broker().role();
        within("the node leads", role.wait_for(Role::is_leader)).await.unwrap();
        Node { server, config, dir }
    }

    pub(crate) async fn client(&self, id: &str) -> Client {
        Client::connect(self.server.client_addr(), id).await
    }

    /// A client with a small flow-control window.
    pub(crate) async fn slow_client(&self, id: &str) -> Client {
        Client::connect_with_window(self.server.client_addr(), id, 65_535).await
    }

    pub(crate) fn server(&self) -> &Server {
        &self.server
    }

    /// Moves the test's clock forward, and waits until log time has followed.
    pub(crate) async fn advance_clock(&self, by: Duration) {
        self.advance_clock_to(wall_now().plus(by)).await;
    }

    /// The same up to a time.
    pub(crate) async fn advance_clock_to(&self, time: Timestamp) {
        clock::advance_to(time);
        let view = self.server.broker().view();
        eventually("log time follows the clock", || async { (view.now() >= time).then_some(()) })
            .await;
        // The task that checks transactions would sleep through the jump for up to a minute.
        view.check_alarm().ring();
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// The response of an HTTP endpoint, including headers.
    pub(crate) async fn page(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(self.server.metrics_addr().unwrap()).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).await.unwrap();
        page
    }

    pub(crate) async fn stop(self) {
        self.server.stop().await;
    }

    /// Stops gracefully and starts again on the same directory.
    pub(crate) async fn restart(self) -> Node {
        self.restart_with(|_| ()).await
    }

    /// The same with modified settings.
    pub(crate) async fn restart_with(self, change: impl FnOnce(&mut Config)) -> Node {
        let (mut config, dir) = self.stopped().await;
        change(&mut config);
        Node::started(config, dir).await
    }

    /// Restarts after an outage that lasts until `time` on the test's clock.
    pub(crate) async fn restart_at(self, time: Timestamp) -> Node {
        let (config, dir) = self.stopped().await;
        clock::advance_to(time);
        Node::started(config, dir).await
    }

    async fn stopped(self) -> (Config, TempDir) {
        let Node { server, config, dir } = self;
        server.stop().await;
        (config, dir)
    }
}

pub(crate) async fn start(config: Config) -> Result<Server, ServerError> {
    Server::start(Runtimes::current(), config.into(), LogLevel::default()).await
}

pub(crate) fn config(dir: &Path) -> Config {
    let mut config = Config::dev();
    config.listen = PerListener(vec![free_addr()]);
    config.metrics = "127.0.0.1:0".into();
    config.raft_peers = Peers::one(1, &free_addr());
    config.data_dir = dir.join("data");
    config.log.segment_size = Size::mib(32);
    config.shutdown.finish_within = Duration::from_millis(500);
    config
}

/// An address that stays free until its node listens, and while the node is down.
pub(crate) fn free_addr() -> String {
    tests::address::Host::reserve().free_port().to_string()
}

/// Awaits `future` with a timeout.
pub(crate) async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(TIMEOUT, future).await {
        Ok(value) => value,
        Err(_) => panic!("not within {TIMEOUT:?}: {what}"),
    }
}

/// Polls until the condition returns a value.
pub(crate) async fn eventually<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut look: impl FnMut() -> F,
) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(start.elapsed() < TIMEOUT, "not within {TIMEOUT:?}: {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The value of the metric with all of these labels in a scrape; `None` if there is none.
pub(crate) fn metric(page: &str, name: &str, labels: &[(&str, &str)]) -> Option<f64> {
    let labels: Vec<String> = labels.iter().map(|(k, v)| format!("{k}=\"{v}\"")).collect();
    let is_it = |line: &&str| {
        let rest = line.strip_prefix(name);
        rest.is_some_and(|rest| rest.starts_with(['{', ' ']))
            && labels.iter().all(|label| line.contains(label))
    };
    page.lines().find(is_it)?.rsplit(' ').next()?.parse().ok()
}
