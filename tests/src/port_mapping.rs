//! A TCP port forwarder, like the published ports of container runtimes and routers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// Forwards connections from one address to another until it is dropped.
#[derive(Debug)]
pub struct PortMapping {
    /// The address that clients connect to.
    pub address: SocketAddr,
    connections: Arc<AtomicU64>,
    silence: Arc<Notify>,
    _accepting: JoinSet<()>,
}

impl PortMapping {
    /// # Panics
    /// When `from` cannot be bound.
    pub async fn new(from: SocketAddr, to: SocketAddr) -> Self {
        let port = TcpListener::bind(from).await.expect("a free port");
        let connections = Arc::new(AtomicU64::new(0));
        let count = Arc::clone(&connections);
        let silence = Arc::new(Notify::new());
        let silenced = Arc::clone(&silence);
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            let mut open = JoinSet::new();
            loop {
                let (mut outer, _) = port.accept().await.expect("it listens");
                count.fetch_add(1, Ordering::Relaxed);
                let silenced = Arc::clone(&silenced);
                open.spawn(async move {
                    // If nothing listens there, the caller sees its connection closed.
                    if let Ok(mut inner) = TcpStream::connect(to).await {
                        tokio::select! {
                            _ = copy_bidirectional(&mut outer, &mut inner) => {}
                            () = silenced.notified() => std::future::pending().await,
                        }
                    }
                });
                while open.try_join_next().is_some() {}
            }
        });
        Self { address: from, connections, silence, _accepting: accepting }
    }

    /// Open connections stay open and carry nothing from now on; new ones work.
    pub fn silence(&self) {
        self.silence.notify_waiters();
    }

    /// Connections that came in so far.
    #[must_use]
    pub fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }
}
