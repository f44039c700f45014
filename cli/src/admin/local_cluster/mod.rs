//! localCluster: two NameServers and three brokers on loopback, until a signal stops them.

mod server;

use std::{
    fs::{self, File, TryLockError},
    io::{self, Write},
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use futures::future::join_all;
use proto::admin::{ClusterStatusRequest, admin_client::AdminClient};
use serde::Serialize;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{sleep, timeout},
};

use self::server::Server;
use crate::{
    connect,
    output::{Report, Rows},
};

const NAMESRV_PORTS: [u16; 2] = [9876, 9877];
/// On the first NameServer, so that it outlives any broker.
const CONSOLE_PORT: u16 = 9880;
const CLIENT_PORTS: [u16; 3] = [8081, 8082, 8083];
/// A second listener, which classic clients get in routes. Their VIP channel is two ports below it,
/// and two below 8083 is another broker.
const CLASSIC_PORTS: [u16; 3] = [10911, 10914, 10917];
const VIP_PORTS: [u16; 3] = [10909, 10912, 10915];
const CLASSIC_LISTENER: [&str; 2] = ["--set", "remoting.listener=2"];
const METRICS_PORTS: [u16; 3] = [5557, 5558, 5559];
/// Below Linux's ephemeral range, so that no outgoing connection holds one of them.
const RAFT_PORTS: [u16; 3] = [20911, 20912, 20913];
const START_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(crate) struct LocalCluster {
    /// Directory for data and logs; it is kept across restarts.
    #[arg(long = "dataDir", alias = "data-dir", default_value = "data/local-cluster")]
    data_dir: PathBuf,
    /// Loopback address to listen on, for example 127.0.0.2 for a second cluster.
    #[arg(long, default_value_t = Ipv4Addr::LOCALHOST.into())]
    host: IpAddr,
    /// Added to every port.
    #[arg(long = "portOffset", default_value_t = 0, value_parser = clap::value_parser!(u16).range(..=40_000))]
    port_offset: u16,
    /// A setting for all brokers; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

#[derive(Serialize)]
struct Running<'a> {
    address: &'a str,
    console: &'a str,
    servers: &'a [Server],
}

#[derive(Serialize)]
struct Stopped {
    done: &'static str,
}

impl LocalCluster {
    pub(super) async fn run(self, as_json: bool) -> Result<Report> {
        ensure!(self.host.is_loopback(), "--host {} is not a loopback address", self.host);
        let _lock = lock(&self.data_dir)?;
        self.check_addresses()?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let console = self.console_address()?;
        let mut servers = self.spawn(console)?;
        let result = tokio::select! {
            result = self.supervise(&mut servers, console, as_json) => result,
            _ = interrupt.recv() => Ok(()),
            _ = terminate.recv() => Ok(()),
            _ = hangup.recv() => Ok(()),
        };
        let stopped = join_all(servers.iter_mut().map(Server::stop)).await;
        result.and(stopped.into_iter().collect::<Result<()>>())?;
        let text = format!("cluster stopped; its data is kept in {}", self.data_dir.display());
        Ok(Report::new(Stopped { done: "stopped" }).line(text))
    }

    fn address(&self, port: u16) -> String {
        SocketAddr::new(self.host, port + self.port_offset).to_string()
    }

    /// The ports must be free, and the same as before: the Raft membership stores them.
    fn check_addresses(&self) -> Result<()> {
        let path = self.data_dir.join("addresses");
        let flags = format!("--host {} --portOffset {}", self.host, self.port_offset);
        if let Ok(before) = fs::read_to_string(&path) {
            let directory = self.data_dir.display();
            ensure!(
                before == flags,
                "the cluster in {directory} was created with {before}; use that, or another --dataDir"
            );
        }

        let broker_ports = [CLIENT_PORTS, CLASSIC_PORTS, VIP_PORTS, METRICS_PORTS, RAFT_PORTS];
        for port in NAMESRV_PORTS.into_iter().chain(broker_ports.concat()) {
            let address = self.address(port);
            TcpListener::bind(&address)
                .with_context(|| format!("cannot listen on {address} (try --portOffset 100)"))?;
        }
        fs::write(&path, flags).with_context(|| format!("write {}", path.display()))
    }

    /// The console's usual port, or any free one.
    fn console_address(&self) -> Result<SocketAddr> {
        let usual = TcpListener::bind(self.address(CONSOLE_PORT));
        let listener = usual.or_else(|_| TcpListener::bind((self.host, 0)));
        listener.and_then(|listener| listener.local_addr()).context("find a port for the console")
    }

    fn spawn(&self, console: SocketAddr) -> Result<Vec<Server>> {
        let nameservers = NAMESRV_PORTS.map(|port| self.address(port));
        let peers = (1..).zip(RAFT_PORTS).map(|(id, port)| format!("{id}={}", self.address(port)));
        let peers = peers.collect::<Vec<_>>().join(",");
        let mut servers = Vec::new();
        for (id, address) in (1..).zip(&nameservers) {
            servers.push(Server::spawn("namesrv", id, address, &self.data_dir, |command| {
                command.args(CLASSIC_LISTENER);
                if id == 1 {
                    command.args(["--console", &console.to_string()]);
                }
            })?);
        }
        for (((id, port), classic), metrics) in
            (1..).zip(CLIENT_PORTS).zip(CLASSIC_PORTS).zip(METRICS_PORTS)
        {
            let broker =
                Server::spawn("broker", id, &self.address(port), &self.data_dir, |command| {
                    command.args(["--broker-name", "broker-a", "--node-id", &id.to_string()]);
                    command.args(["--raft-peers", &peers, "--namesrv", &nameservers.join(",")]);
                    command.args(["--metrics", &self.address(metrics)]);
                    command.arg("--data-dir").arg(self.data_dir.join(format!("broker-{id}")));
                    command.args(["--listen", &self.address(classic)]).args(CLASSIC_LISTENER);
                    command.args(["--set", "remoting.vip=true"]);
                    command.args(["--set", "auto_create_topics=true"]);
                    command.args(self.set.iter().flat_map(|setting| ["--set", setting]));
                });
            servers.push(broker?);
        }
        Ok(servers)
    }

    /// Reports the cluster once it has a leader, then each server that exits. Servers are not
    /// restarted, so that a failover can be observed.
    async fn supervise(
        &self,
        servers: &mut Vec<Server>,
        console: SocketAddr,
        as_json: bool,
    ) -> Result<()> {
        let logs = self.data_dir.display();
        timeout(START_TIMEOUT, self.wait_for_leader(servers)).await.with_context(|| {
            format!("no leader after {START_TIMEOUT:?}; see the logs in {logs}")
        })??;
        self.report(servers, console).write(as_json, &mut io::stdout())?;
        while !servers.is_empty() {
            sleep(POLL_INTERVAL).await;
            servers.retain_mut(|server| {
                let Some(exit) = server.exit() else { return true };
                // A closed terminal is no reason to stop the other servers.
                let _ = writeln!(io::stderr(), "{exit}; restart localCluster to bring it back");
                false
            });
        }
        bail!("all servers have exited; see the logs in {logs}")
    }

    async fn wait_for_leader(&self, servers: &mut [Server]) -> Result<()> {
        for port in NAMESRV_PORTS {
            while !knows_leader(&self.address(port)).await.unwrap_or(false) {
                for server in &mut *servers {
                    if let Some(exit) = server.exit() {
                        bail!("{exit}:\n{}", server.log_tail());
                    }
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    fn report(&self, servers: &[Server], console: SocketAddr) -> Report {
        let console = format!("http://{console}/");
        let address = self.address(NAMESRV_PORTS[0]);
        let mut rows = Rows::new(["server", "pid", "address", "log"]);
        for Server { name, pid, address, log, .. } in servers {
            rows.push([name.clone(), pid.to_string(), address.clone(), log.display().to_string()]);
        }
        let mqadmin = std::env::args_os().next().unwrap_or_else(|| "mqadmin".into());
        Report::new(Running { address: &address, console: &console, servers })
            .line(format!("RaftMQ is running at {address}; Ctrl-C stops it"))
            .line(format!("Console: {console}"))
            .rows(rows)
            .line(format!("Try: {} sendMessage -n {address} -t orders -p hello", mqadmin.display()))
    }
}

fn lock(directory: &Path) -> Result<File> {
    let shown = directory.display();
    let file = fs::create_dir_all(directory)
        .and_then(|()| File::create(directory.join("lock")))
        .with_context(|| format!("cannot write to --dataDir {shown}"))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => bail!("a cluster is already running in {shown}"),
        Err(TryLockError::Error(error)) => Err(error).context(format!("lock {shown}")),
    }
}

async fn knows_leader(nameserver: &str) -> Result<bool> {
    let mut client = AdminClient::new(connect::dial_one(nameserver).await?);
    let status = client.cluster_status(ClusterStatusRequest {}).await?.into_inner();
    Ok(status.groups.iter().any(|group| group.leader_id != 0))
}
