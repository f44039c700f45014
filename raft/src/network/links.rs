//! Connections to the other replicas.
//!
//! Each peer has two channels: one for entries that do not go as frames, and one for control
//! messages, which must not wait behind them. Each transfer of files opens a third.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::raft_rpc::WitnessRequest;
use proto::raft_rpc::raft_client::RaftClient;
use proto::standby_rpc::regions_client::RegionsClient;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use super::auth::{Credentials, Method};
use super::hello::hello_anonymously;
use super::releases::Releases;
use super::{
    CONNECTION_WINDOW, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, MESSAGE_BYTES_MAX, STREAM_WINDOW,
    TRANSFER_KEEP_ALIVE_TIMEOUT,
};
use crate::connections::Connection;
use crate::{NodeId, Platform};

/// Covers TCP, TLS and the node handshake: up to four round trips, of 300 ms to a standby.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1600);

/// The channels to one peer. Each connects on first use, and reconnects after a failure.
#[derive(Debug, Clone)]
pub(crate) struct Link {
    pub(crate) node: NodeId,
    pub(crate) addr: Arc<str>,
    /// Hello, heartbeats, votes, watches.
    control: Channel,
    /// Entries.
    bulk: Channel,
    runtime: Handle,
    pub(super) credentials: Credentials,
    releases: Arc<Releases>,
    platform: Arc<dyn Platform>,
}

impl Link {
    fn open(node: NodeId, addr: &str, links: &Links) -> Link {
        let _entered = links.runtime.enter();
        let channel = || links.platform.channel(&endpoint(addr));
        Link {
            node,
            addr: addr.into(),
            control: channel(),
            bulk: channel(),
            runtime: links.runtime.clone(),
            credentials: links.credentials.clone(),
            releases: links.releases.clone(),
            platform: links.platform.clone(),
        }
    }

    /// See [`Platform::resolve`].
    pub(crate) async fn resolve(&self) {
        self.platform.resolve(&self.addr).await;
    }

    /// Opens a connection of its own, on the caller's runtime.
    pub(crate) async fn connect(&self) -> io::Result<Box<dyn Connection>> {
        timeout(CONNECT_TIMEOUT, self.platform.connect(&self.addr)).await?
    }

    pub(crate) fn control(&self) -> RaftClient<Channel> {
        client(self.control.clone())
    }

    pub(crate) fn regions(&self) -> RegionsClient<Channel> {
        RegionsClient::new(self.control.clone())
    }

    pub(crate) fn bulk(&self) -> RaftClient<Channel> {
        client(self.bulk.clone())
    }

    /// A new channel for one transfer, whose own timeouts detect a lost connection.
    pub(crate) fn snapshot(&self) -> RaftClient<Channel> {
        let _entered = self.runtime.enter();
        let endpoint = endpoint(&self.addr).keep_alive_timeout(TRANSFER_KEEP_ALIVE_TIMEOUT);
        client(self.platform.channel(&endpoint))
    }

    /// Must precede every call that asks for a vote, or moves entries or snapshots. Sends nothing
    /// if the peer is known to be recent enough; otherwise the caller bounds the wait.
    pub(crate) async fn check_release(&self) -> Result<(), Status> {
        if self.releases.is_accepted(self.node) {
            return Ok(());
        }
        let reply = Box::pin(hello_anonymously(self)).await?;
        self.releases.check(&reply.from)
    }

    /// Whether the peer responds; the caller bounds the wait. `Witness` is a call without effect.
    pub(crate) async fn ping(&self) -> bool {
        self.control()
            .witness(self.request(Method::Witness, WitnessRequest::default()))
            .await
            .is_ok()
    }

    /// A signed request to this peer.
    pub(crate) fn request<T>(&self, method: Method, message: T) -> Request<T> {
        let mut request = Request::new(message);
        self.credentials.sign(&mut request, self.node, method);
        request
    }
}

fn client(channel: Channel) -> RaftClient<Channel> {
    RaftClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// An unparsable address is replaced by an unreachable one, so that it behaves like an address that
/// does not resolve.
fn endpoint(addr: &str) -> Endpoint {
    let endpoint = Endpoint::from_shared(format!("http://{addr}"))
        .unwrap_or_else(|_invalid| Endpoint::from_static("http://invalid.invalid:1"));
    endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
}

/// All links of a node.
#[derive(Debug)]
pub(crate) struct Links {
    credentials: Credentials,
    releases: Arc<Releases>,
    platform: Arc<dyn Platform>,
    /// Runs the channels, whichever task opens them.
    runtime: Handle,
    open: Mutex<BTreeMap<NodeId, Link>>,
}

impl Links {
    pub(crate) fn new(
        credentials: Credentials,
        releases: Arc<Releases>,
        platform: Arc<dyn Platform>,
        runtime: Handle,
    ) -> Links {
        Links { credentials, releases, platform, runtime, open: Mutex::new(BTreeMap::new()) }
    }

    /// A link to the unidentified node at `addr`, for RPCs that name no recipient.
    pub(crate) fn to_address(&self, addr: &str) -> Link {
        Link::open(NodeId(0), addr, self)
    }

    /// The link to `node` at its last known address.
    pub(crate) fn latest(&self, node: NodeId) -> Option<Link> {
        self.open.lock().get(&node).cloned()
    }

    pub(crate) fn forget(&self, node: NodeId) {
        self.open.lock().remove(&node);
    }

    /// The link to `node`, reopened if its address has changed.
    pub(crate) fn to(&self, node: NodeId, addr: &str) -> Link {
        let mut open = self.open.lock();
        match open.get(&node) {
            Some(link) if *link.addr == *addr => link.clone(),
            _ => {
                let link = Link::open(node, addr, self);
                open.insert(node, link.clone());
                link
            }
        }
    }
}
