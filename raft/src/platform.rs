//! Abstracts a node's network, log disk and log writer.
//!
//! They are injected so that entire groups can run in a deterministic simulation. Everything above
//! them is unchanged there: the RPCs, their authentication, and the log.

use std::ffi::OsString;
use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;

use commitlog::{CommitLog, Disk, FileDisk, Identity, Recovered};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use hyper_util::rt::TokioIo;
use proto::ErrorChain;
use proto::limits::PEER_DESCRIPTOR_SHARE;
use proto::net;
use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::server::{Router, TcpIncoming};
use tonic::transport::{Channel, Endpoint, Error as TransportError, Uri};
use tower::service_fn;

use crate::connections::{Connection, Counted, FrameAcceptor, Identified, Peer, bounded};

/// The pause after a failed accept, which usually fails again at once.
const ACCEPT_BACKOFF: std::time::Duration = std::time::Duration::from_millis(100);

/// Network and disk access of one node. The default is the operating system.
pub trait Platform: Debug + Send + Sync + 'static {
    /// Binds `addr` (`host:port`). Incoming connections wait until the port is served.
    ///
    /// # Errors
    /// Any network error.
    fn listen<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Port>>>;

    /// A channel to a peer, which connects when it is first used and again after it broke.
    fn channel(&self, peer: &Endpoint) -> Channel;

    /// Opens a connection to a peer, secured like a [`Platform::channel`].
    ///
    /// # Errors
    /// Any network error.
    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>>;

    /// Waits, within a bound, for the first lookup of the name in `addr`, so that timeouts need
    /// not include it. By default there is no lookup.
    fn resolve<'a>(&'a self, _addr: &'a str) -> BoxFuture<'a, ()> {
        async {}.boxed()
    }

    /// Connects to `addr` and disconnects immediately.
    ///
    /// # Errors
    /// `ConnectionRefused` if it is certain that no process listens there; otherwise any network
    /// error.
    fn dial<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<()>>;

    /// The file names in the log directory `dir`; empty if it does not exist.
    ///
    /// # Errors
    /// The directory cannot be listed.
    fn log_files(&self, dir: &Path) -> io::Result<Vec<OsString>>;

    /// The disk for the log in the directory `dir`.
    ///
    /// # Errors
    /// The directory cannot be created.
    fn log_disk(&self, dir: &Path) -> io::Result<Arc<dyn Disk>>;

    /// Opens the log on `disk`, and starts its writer.
    ///
    /// # Errors
    /// As [`CommitLog::open`].
    fn open_log(
        &self,
        config: commitlog::Config,
        disk: Arc<dyn Disk>,
        identity: Identity,
    ) -> Result<(CommitLog, Recovered), commitlog::Error>;
}

/// A bound listen address.
pub trait Port: Send {
    /// Serves `calls` until `stop` resolves, then lets the connections close. They must pass through
    /// [`FrameAcceptor::divert`] first.
    fn serve(
        self: Box<Self>,
        calls: Router,
        frames: FrameAcceptor,
        stop: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), TransportError>>;
}

/// The operating system.
#[derive(Debug)]
pub(crate) struct System;

impl Platform for System {
    fn listen<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Port>>> {
        async move { Ok(Box::new(TcpListener::bind(addr).await?) as Box<dyn Port>) }.boxed()
    }

    fn channel(&self, peer: &Endpoint) -> Channel {
        peer.connect_with_connector_lazy(service_fn(|uri: Uri| async move {
            net::connect(uri.authority().map_or("", |authority| authority.as_str()))
                .await
                .map(TokioIo::new)
        }))
    }

    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async move { Ok(Box::new(net::connect(addr).await?) as Box<dyn Connection>) })
    }

    fn resolve<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, ()> {
        net::first_lookup(addr).boxed()
    }

    fn dial<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<()>> {
        async move { net::connect(addr).await.map(drop) }.boxed()
    }

    fn log_files(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        match std::fs::read_dir(dir) {
            Ok(entries) => entries.map(|entry| Ok(entry?.file_name())).collect(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    fn log_disk(&self, dir: &Path) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(FileDisk::new(dir)?))
    }

    fn open_log(
        &self,
        config: commitlog::Config,
        disk: Arc<dyn Disk>,
        identity: Identity,
    ) -> Result<(CommitLog, Recovered), commitlog::Error> {
        CommitLog::open(config, disk, identity)
    }
}

impl Port for TcpListener {
    fn serve(
        self: Box<Self>,
        calls: Router,
        frames: FrameAcceptor,
        stop: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), TransportError>> {
        let incoming = TcpIncoming::from(*self).with_nodelay(Some(true));
        let incoming = incoming.then(async |accepted| {
            if let Err(error) = &accepted {
                tracing::warn!(error = %ErrorChain(&error), "failed to accept a connection on the Raft port");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
            accepted
        });
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let limit = usize::try_from(descriptors / PEER_DESCRIPTOR_SHARE).unwrap_or(usize::MAX);
        let identify = |counted: Counted<TcpStream>| {
            let peer = Peer { address: counted.io.peer_addr().ok(), authenticated: false };
            Identified::new(counted, peer)
        };
        let incoming = bounded(incoming, limit).map(move |io| io.map(identify)).boxed();
        let incoming = frames.divert(incoming, |counted| Some(&mut counted.io));
        calls.serve_with_incoming_shutdown(incoming, stop).boxed()
    }
}
