//! Separates frame connections from gRPC connections on the Raft port, by their first byte.

use std::future::ready;
use std::io::{self, Cursor};
use std::os::fd::AsFd;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use proto::ErrorChain;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{Connection, Identified, Peer};

/// How long an accepted connection may take to send its first byte, and then its credentials.
pub(crate) const OPENING_TIMEOUT: Duration = Duration::from_secs(10);

/// The first byte of a frame connection. HTTP/2, TLS and the node handshake start otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum Purpose {
    Append = 0xa1,
    Probe = 0xa2,
}

/// A frame connection that is not authenticated yet.
pub(crate) struct Diverted {
    pub(crate) io: Box<dyn Connection>,
    pub(crate) peer: Peer,
    pub(crate) purpose: Purpose,
    /// The runtime that is to serve it.
    pub(crate) runtime: Handle,
}

/// Takes the frame connections of a [`Port`](crate::Port).
#[derive(Debug, Clone)]
pub struct FrameAcceptor {
    server: mpsc::UnboundedSender<Diverted>,
    core: Handle,
}

impl FrameAcceptor {
    /// Appends are served on `core`. The port's connection limit bounds the queue.
    pub(crate) fn new(core: Handle) -> (FrameAcceptor, mpsc::UnboundedReceiver<Diverted>) {
        let (server, receiver) = mpsc::unbounded_channel();
        (FrameAcceptor { server, core }, receiver)
    }

    /// Returns the connections of `incoming` that are for the gRPC server. `incoming` must limit
    /// the number of open connections. `socket` returns a connection's socket, if it has one.
    pub fn divert<I: Connection>(
        self,
        incoming: BoxStream<'static, io::Result<Identified<I>>>,
        socket: fn(&mut I) -> Option<&mut TcpStream>,
    ) -> BoxStream<'static, io::Result<Identified<Box<dyn Connection>>>> {
        let sorted = incoming.map(move |accepted| {
            let acceptor = self.clone();
            async move { Ok(acceptor.sort(accepted?, socket).await) }
        });
        let sorted = sorted.buffer_unordered(usize::MAX);
        sorted.filter_map(|sorted: io::Result<_>| ready(sorted.transpose())).boxed()
    }

    async fn sort<I: Connection>(
        self,
        Identified { mut io, peer }: Identified<I>,
        socket: fn(&mut I) -> Option<&mut TcpStream>,
    ) -> Option<Identified<Box<dyn Connection>>> {
        let first = timeout(OPENING_TIMEOUT, io.read_u8()).await.ok()?.ok()?;
        let purpose =
            [Purpose::Append, Purpose::Probe].into_iter().find(|purpose| *purpose as u8 == first);
        let FrameAcceptor { server, core } = self;
        let Some(purpose) = purpose else {
            let (read, write) = tokio::io::split(io);
            let io = tokio::io::join(Cursor::new([first]).chain(read), write);
            return Some(Identified::new(Box::new(io), peer));
        };
        let runtime = match purpose {
            Purpose::Probe => Handle::current(),
            Purpose::Append => {
                if let Some(Err(error)) = socket(&mut io).map(|socket| move_to(&core, socket)) {
                    tracing::warn!(error = %ErrorChain(&error), "failed to move a connection to the Raft thread; replication is slower");
                }
                core
            }
        };
        // The receiver is dropped only when the node stops.
        let _ = server.send(Diverted { io: Box::new(io), peer, purpose, runtime });
        None
    }
}

/// Registers `socket` with `runtime`. Otherwise every read would first wake the accepting thread.
fn move_to(runtime: &Handle, socket: &mut TcpStream) -> io::Result<()> {
    let _entered = runtime.enter();
    *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
    Ok(())
}
