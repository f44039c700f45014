//! One port for plaintext and TLS, distinguished by the first byte of a connection.
//!
//! Half of the official clients default to TLS, the other half to plaintext.

mod connection;
mod descriptors;
mod greeting;
mod proxy_protocol;

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use futures::Stream;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tracing::{debug, warn};

#[doc(hidden)]
pub use self::{connection::ConnectionInfo as Arrival, incoming_with_limit as incoming_at_most};
pub use self::{
    connection::{ConnectionInfo, Io},
    descriptors::raise_open_file_limit,
};
pub(crate) use self::{
    descriptors::{connection_limit, peer_connection_limit},
    greeting::Greeter,
};
use crate::transport::Transport;
pub use crate::transport::{TlsConfig, TlsError};

/// A connection that has not completed its setup by then is closed.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum connections in setup at once; more wait in the kernel's backlog.
const UNDECIDED_MAX: usize = 1024;

/// The default limit of concurrent connections.
pub const CONNECTIONS_MAX: usize = 10_000;

/// Capacity of the queue of ready connections for the server.
const READY_MAX: usize = 64;

/// Pause after the process ran out of file descriptors, so as not to spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections on all listeners and yields those that are ready for HTTP/2. The stream
/// never ends and never fails; an error on one connection closes only that connection. Dropping the
/// stream closes the ports.
pub fn incoming(
    listeners: Vec<TcpListener>,
    tls: TlsConfig,
) -> impl Stream<Item = io::Result<Io>> + Send + 'static {
    incoming_with_limit(listeners, tls, CONNECTIONS_MAX)
}

/// Like [`incoming`], with a custom limit. Connections over it are closed at once.
pub fn incoming_with_limit(
    listeners: Vec<TcpListener>,
    tls: TlsConfig,
    connections: usize,
) -> impl Stream<Item = io::Result<Io>> + Send + 'static {
    let greeter = Greeter { transport: Transport::with_certificate(tls), ..Greeter::default() };
    accept(listeners, greeter, connection_limit(connections))
}

/// Like [`incoming`], with the rules of `greeter` and at most `connections` at a time.
pub(crate) fn accept(
    listeners: Vec<TcpListener>,
    greeter: Greeter,
    connections: usize,
) -> ReceiverStream<io::Result<Io>> {
    let (ready, stream) = mpsc::channel(READY_MAX);
    let slots = Arc::new(Semaphore::new(connections));
    let undecided = Arc::new(Semaphore::new(UNDECIDED_MAX));
    let greeter = Arc::new(greeter);
    for (number, listener) in listeners.into_iter().enumerate() {
        let accepting = Accepting {
            listener,
            number,
            greeter: Arc::clone(&greeter),
            ready: ready.clone(),
            slots: Arc::clone(&slots),
            undecided: Arc::clone(&undecided),
        };
        tokio::spawn(accepting.run());
    }
    ReceiverStream::new(stream)
}

/// The accept loop of one port. All ports share the limits.
struct Accepting {
    listener: TcpListener,
    /// The index of the listener.
    number: usize,
    greeter: Arc<Greeter>,
    ready: mpsc::Sender<io::Result<Io>>,
    slots: Arc<Semaphore>,
    undecided: Arc<Semaphore>,
}

impl Accepting {
    async fn run(self) {
        loop {
            let permit = Arc::clone(&self.undecided).acquire_owned().await.expect("never closed");
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                () = self.ready.closed() => return,
            };
            match accepted {
                Ok((socket, peer)) => self.welcome(socket, peer, permit),
                Err(error) => {
                    if is_exhausted(&error) {
                        warn!(%error, "failed to accept a connection");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn welcome(&self, socket: TcpStream, peer: SocketAddr, undecided: OwnedSemaphorePermit) {
        let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() else {
            debug!(%peer, "connection closed: there are too many");
            return;
        };
        let (greeter, ready, number) = (Arc::clone(&self.greeter), self.ready.clone(), self.number);
        tokio::spawn(async move {
            let greeted = timeout(GREETING_TIMEOUT, Box::pin(greeter.greet(socket, number, slot)));
            match greeted.await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                // Fails only if the server has stopped.
                Ok(io) => drop(ready.send(Ok(io)).await),
                Err(error) => {
                    debug!(%peer, %error, "connection closed before its first request");
                }
            }
            drop(undecided);
        });
    }
}

/// Whether an accept error is worth logging. Connections aborted by the peer are not.
fn is_exhausted(error: &io::Error) -> bool {
    !matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    )
}
