//! A node's connections to itself, which use no socket.
//!
//! The node's gRPC server serves them like a connection from another node. So a call has the same
//! authorization, size limits, deadline and errors wherever its leader is.

use std::{future::ready, io, net::SocketAddr};

use hyper_util::rt::TokioIo;
use tokio::{
    io::{DuplexStream, duplex},
    sync::mpsc,
};
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::service_fn;

/// The bytes that each direction buffers.
const BUFFER_BYTES: usize = 256 << 10;

/// The server's end of a connection.
#[derive(Debug)]
pub(crate) struct InProcessConnection {
    pub(crate) stream: DuplexStream,
    /// The address of the listener that the connection bypasses.
    pub(crate) address: SocketAddr,
    /// Whether the node has a cluster secret, and so would pass its own handshake.
    pub(crate) is_authenticated: bool,
}

/// The gRPC server of this node.
pub(super) struct OwnServer {
    pub(super) connections: mpsc::UnboundedSender<InProcessConnection>,
    pub(super) address: SocketAddr,
    pub(super) is_authenticated: bool,
}

impl OwnServer {
    pub(super) async fn connect(self, endpoint: &Endpoint) -> Result<Channel, Error> {
        let connector = service_fn(move |_: Uri| ready(self.open().map(TokioIo::new)));
        endpoint.connect_with_connector(connector).await
    }

    fn open(&self) -> io::Result<DuplexStream> {
        let (client, server) = duplex(BUFFER_BYTES);
        let connection = InProcessConnection {
            stream: server,
            address: self.address,
            is_authenticated: self.is_authenticated,
        };
        self.connections.send(connection).map_err(|_stopped| io::ErrorKind::ConnectionRefused)?;
        Ok(client)
    }
}
