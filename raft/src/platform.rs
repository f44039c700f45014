//! What a node stands on: the network to its peers, the disk of its log and who writes there.
//!
//! A node takes these from outside, so that whole groups run in a simulation, in which nothing
//! happens by itself. Everything above is the same there: the calls, their authentication, the log.

use std::ffi::OsString;
use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;

use commitlog::{CommitLog, Disk, FileDisk, Identity, Recovered};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use proto::limits::PEER_DESCRIPTOR_SHARE;
use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::server::{Router, TcpIncoming};
use tonic::transport::{Channel, Endpoint, Error as TransportError};

/// The pause after a failed accept, which usually fails again at once.
const ACCEPT_BACKOFF: std::time::Duration = std::time::Duration::from_millis(100);

/// The ground of one node. The operating system is one.
pub trait Platform: Debug + Send + Sync + 'static {
    /// Takes the address `addr` (`host:port`) for this node. Who calls there waits until it serves.
    ///
    /// # Errors
    /// What the network answers.
    fn listen<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Port>>>;

    /// A channel to a peer, which connects when it is first used and again after it broke.
    fn channel(&self, peer: &Endpoint) -> Channel;

    /// Connects to `addr` and hangs up at once.
    ///
    /// # Errors
    /// `ConnectionRefused` if it is certain that nobody listens there; else what the network answers.
    fn dial<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<()>>;

    /// Names of what lies in the log's directory `dir`; none if there is no such directory.
    ///
    /// # Errors
    /// It cannot be listed.
    fn log_files(&self, dir: &Path) -> io::Result<Vec<OsString>>;

    /// The disk for the log that lies in the directory `dir`.
    ///
    /// # Errors
    /// The directory cannot be made.
    fn log_disk(&self, dir: &Path) -> io::Result<Arc<dyn Disk>>;

    /// Opens the log on such a disk, and sees to it that what it is to write gets written.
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

/// An address that a node has taken.
pub trait Port: Send {
    /// Answers `calls` until `stop` resolves, and lets connections end.
    fn serve(
        self: Box<Self>,
        calls: Router,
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
        peer.connect_lazy()
    }

    fn dial<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<()>> {
        async move { TcpStream::connect(addr).await.map(drop) }.boxed()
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
        stop: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), TransportError>> {
        let incoming = TcpIncoming::from(*self).with_nodelay(Some(true));
        let incoming = incoming.then(async |accepted| {
            if let Err(error) = &accepted {
                tracing::warn!(%error, "failed to accept a connection on the Raft port");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
            accepted
        });
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let limit = usize::try_from(descriptors / PEER_DESCRIPTOR_SHARE).unwrap_or(usize::MAX);
        calls
            .serve_with_incoming_shutdown(crate::connections::bounded(incoming, limit), stop)
            .boxed()
    }
}
