//! The platform of simulated nodes: turmoil's network, and a disk that loses unsynced writes.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fmt::Debug;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use commitlog::{CommitLog, Disk, Identity, Recovered, SimDisk};
use futures::future::{BoxFuture, FutureExt as _, pending};
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use raft::connections::{Connection, FrameAcceptor, Identified, Peer};
use raft::{Platform, Port};
use tonic::transport::server::Router;
use tonic::transport::{Channel, Endpoint, Error as TransportError};
use turmoil::net::{TcpListener, TcpStream};

/// The Raft port of every node.
const PORT: u16 = 7000;

/// The host that a node runs on.
pub(crate) fn host(node: u64) -> String {
    format!("node-{node}")
}

pub(crate) fn address(node: u64) -> String {
    format!("{}:{PORT}", host(node))
}

/// Pairs of nodes of which the first cannot reach the second.
///
/// turmoil refuses a connection over a cut link. A real network drops it silently, and the product
/// treats the two differently.
#[derive(Debug, Default)]
pub(crate) struct Cuts(Mutex<BTreeSet<(u64, u64)>>);

impl Cuts {
    pub(crate) fn set(&self, from: u64, to: u64, cut: bool) {
        let mut cuts = self.0.lock();
        if cut {
            cuts.insert((from, to))
        } else {
            cuts.remove(&(from, to))
        };
    }

    /// Whether a connection attempt between the two gets no response.
    fn is_blocked(&self, a: u64, b: u64) -> bool {
        let cuts = self.0.lock();
        cuts.contains(&(a, b)) || cuts.contains(&(b, a))
    }
}

/// The machine that a simulated node runs on.
pub(crate) trait Hardware: Debug + Send + Sync {
    /// The number in its [`host`] name.
    fn number(&self) -> u64;

    fn log_disk(&self) -> SimDisk;

    /// The maximum latency of a write and its sync.
    fn disk_delay_ms(&self) -> u64;

    fn log_opened(&self, _log: commitlog::Reader) {}
}

/// The simulated network and log disk of one node.
#[derive(Debug)]
pub(crate) struct SimPlatform {
    pub(crate) hardware: Arc<dyn Hardware>,
    pub(crate) cuts: Arc<Cuts>,
}

/// Binds a port on the current host.
pub(crate) async fn listen(port: u16) -> io::Result<Bound> {
    TcpListener::bind(("0.0.0.0", port)).await.map(Bound)
}

async fn connect(cuts: &Cuts, from: u64, addr: &str) -> io::Result<TcpStream> {
    let connected = TcpStream::connect(addr).await;
    match connected {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            let name = addr.split(':').next().unwrap_or_default();
            let to = name.trim_start_matches("node-").parse().unwrap_or_default();
            if cuts.is_blocked(from, to) {
                pending::<()>().await;
            }
            Err(error)
        }
        connected => connected,
    }
}

impl Platform for SimPlatform {
    fn listen<'a>(&'a self, _addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Port>>> {
        async { Ok(Box::new(listen(PORT).await?) as Box<dyn Port>) }.boxed()
    }

    fn channel(&self, peer: &Endpoint) -> Channel {
        let cuts = self.cuts.clone();
        let from = self.hardware.number();
        peer.connect_with_connector_lazy(tower::service_fn(move |uri: tonic::transport::Uri| {
            let cuts = cuts.clone();
            async move {
                let addr = uri.authority().map(ToString::to_string).unwrap_or_default();
                connect(&cuts, from, &addr).await.map(TokioIo::new)
            }
        }))
    }

    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async move {
            Ok(Box::new(connect(&self.cuts, self.hardware.number(), addr).await?)
                as Box<dyn Connection>)
        })
    }

    fn dial<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<()>> {
        async move { connect(&self.cuts, self.hardware.number(), addr).await.map(drop) }.boxed()
    }

    fn log_files(&self, _dir: &Path) -> io::Result<Vec<OsString>> {
        Ok(self.hardware.log_disk().names().into_iter().map(OsString::from).collect())
    }

    fn log_disk(&self, _dir: &Path) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(self.hardware.log_disk()))
    }

    /// Writes and syncs complete after a random delay, while the rest of the node keeps running.
    fn open_log(
        &self,
        config: commitlog::Config,
        disk: Arc<dyn Disk>,
        identity: Identity,
    ) -> Result<(CommitLog, Recovered), commitlog::Error> {
        let (log, writer, recovered) = CommitLog::open_manual(config, disk, identity)?;
        self.hardware.log_opened(log.reader());
        let hardware = self.hardware.clone();
        tokio::spawn(async move {
            loop {
                let max_ms = hardware.disk_delay_ms();
                tokio::time::sleep(Duration::from_millis(rand::random_range(1..=max_ms))).await;
                writer.work();
            }
        });
        Ok((log, recovered))
    }
}

pub(crate) struct Bound(TcpListener);

impl Bound {
    pub(crate) fn incoming(self) -> BoxStream<'static, io::Result<Identified<TcpStream>>> {
        let accept = |listener: TcpListener| async move {
            // Peers authenticate with the secret.
            let peer = Peer { address: None, authenticated: false };
            let accepted = listener.accept().await.map(|(stream, _)| Identified::new(stream, peer));
            Some((accepted, listener))
        };
        stream::unfold(self.0, accept).boxed()
    }
}

impl Port for Bound {
    fn serve(
        self: Box<Self>,
        router: Router,
        frames: FrameAcceptor,
        stop: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), TransportError>> {
        router.serve_with_incoming_shutdown(frames.divert(self.incoming(), |_| None), stop).boxed()
    }
}
