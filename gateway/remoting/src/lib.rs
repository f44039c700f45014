//! The adapter for RocketMQ's classic remoting protocol. It ends at the access point: leaders get
//! the operations of `raftmq.classic.v1`, or admin calls. See `docs/remoting.md`.
//!
//! | module | purpose |
//! |---|---|
//! | `socket`, `writer` | read and write the frames of a connection |
//! | `release` | ends a connection so that no request is lost |
//! | `permit` | limits the requests in flight |
//! | `dispatch`, `request_code` | authenticates a request and chooses its handler |
//! | `sends` | the send path |
//! | `requests`, `admin` | the other handlers for clients, and for tools |
//! | `call`, `connection`, `server` | the state of one request, one connection, and all of them |
//! | `cursor` | a connection's pulls and commits in one queue |
//! | `clients`, `links` | the clients at this access point, and their reports to leaders |
//! | `lost_pulls` | gets a consumer going again whose pulls were lost with a connection |
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod admin;
mod call;
mod clients;
mod connection;
mod cursor;
mod dispatch;
mod field;
mod identity;
mod leaders;
mod links;
mod lost_pulls;
mod number_keys;
mod permit;
mod records;
mod release;
mod request_code;
mod requests;
mod sends;
mod server;
mod socket;
mod writer;

use std::{
    fmt, io,
    sync::{Arc, atomic::Ordering},
};

use futures::{Stream, StreamExt};
use gateway_core::{
    Gateway, Io, Protected,
    remoting::{RemotingConfig, RemotingRoute},
};
use proto::{admin::admin_server::Admin, users::users_server::Users};
use tokio::{sync::Semaphore, task::JoinSet};

use self::{
    clients::Clients,
    leaders::Leaders,
    lost_pulls::{readers::Readers, replicas::Replicas},
    sends::lanes::Lanes,
    server::Server,
};
pub use self::{lost_pulls::service::PullService, server::NodeKind};

/// Serves classic clients on the ports of a gateway.
pub struct Remoting {
    server: Arc<Server>,
    lanes: Arc<Lanes>,
}

impl Remoting {
    /// Serves clients through `gateway`, and tools through `admin` and `users`.
    pub fn new(
        config: RemotingConfig,
        node: NodeKind,
        gateway: &Gateway,
        admin: Arc<Protected<impl Admin>>,
        users: Arc<impl Users>,
    ) -> Self {
        Self::erased(config, node, gateway, admin, users)
    }

    fn erased(
        config: RemotingConfig,
        node: NodeKind,
        gateway: &Gateway,
        admin: Arc<dyn Admin>,
        users: Arc<dyn Users>,
    ) -> Self {
        let state = &gateway.inner;
        let own_group = gateway.local().broker_name();
        let clients = Clients::new(
            state.config.clients_max,
            own_group.filter(|_| config.route == RemotingRoute::Broker).cloned(),
            Arc::clone(&state.classic_clients),
        );
        let server = Server {
            config,
            node,
            authorizer: state.authorizer.clone(),
            capacity: Arc::clone(&state.capacity),

            clients,
            readers: Readers::default(),
            replicas: Replicas::new(gateway.clone()),
            untrusted_bytes: Semaphore::new(socket::UNTRUSTED_BYTES),
            leaders: Leaders(gateway.clone()),
            admin,
            users,
        };
        let server = Arc::new(server);
        Self { lanes: Lanes::new(Arc::clone(&server)), server }
    }

    /// The service that a broker offers to the other replicas of its broker group.
    pub fn pull_service(&self) -> PullService {
        PullService(Arc::clone(&self.server))
    }

    /// Completes once no remoting connection is open.
    pub fn connections_closed(&self) -> impl Future<Output = ()> + use<> {
        let connections = self.server.leaders.0.inner.classic_connections.clone();
        async move { connections.closed().await }
    }

    /// Serves the remoting connections among `incoming`, and passes the others on. They end when
    /// the gateway is closed. Must be called within a tokio runtime.
    pub fn divert<S: Stream<Item = io::Result<Io>>>(
        self,
        incoming: S,
    ) -> impl Stream<Item = io::Result<Io>> + use<S> {
        let links = self.spawn_links();
        incoming.filter_map(move |accepted| {
            let _until_the_stream_is_dropped = &links;
            std::future::ready(match accepted {
                Ok(io) if io.is_remoting() => {
                    self.spawn_connection(io);
                    None
                }
                other => Some(other),
            })
        })
    }

    // These two are not generic, so that the tasks are compiled in this crate.
    fn spawn_links(&self) -> JoinSet<()> {
        let mut links = JoinSet::new();
        links.spawn(links::run_all(Arc::clone(&self.server)));
        links.spawn(lost_pulls::wake_up::run(Arc::clone(&self.server)));
        links
    }

    /// A standby closes it instead.
    fn spawn_connection(&self, io: Io) {
        if self.server.leaders.0.inner.serves_clients.load(Ordering::Relaxed) {
            tokio::spawn(socket::serve(Arc::clone(&self.server), Arc::clone(&self.lanes), io));
        }
    }
}

impl fmt::Debug for Remoting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remoting").field("config", &self.server.config).finish_non_exhaustive()
    }
}
