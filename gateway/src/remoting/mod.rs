//! The adapter for RocketMQ's classic remoting protocol. It ends at the access point: leaders get
//! the operations of `raftmq.classic.v1`, or admin calls. See `docs/remoting.md`.
//!
//! | module | does |
//! |---|---|
//! | `socket` | reads and writes the frames of a connection |
//! | `dispatch` | authenticates a request and chooses its handler |
//! | `requests`, `admin` | the handlers for clients, and for tools |
//! | `call`, `connection`, `server` | the state of one request, one connection, and all of them |
//! | `clients`, `links` | the clients at this access point, and their reports to leaders |

mod admin;
mod call;
mod clients;
mod compression;
mod config;
mod connection;
mod dispatch;
mod leaders;
mod links;
mod records;
mod requests;
mod server;
mod socket;

use std::{fmt, io, sync::Arc};

use futures::{Stream, StreamExt};
use proto::{admin::admin_server::Admin, users::users_server::Users};
use tokio::task::JoinSet;

use self::{clients::Clients, server::Server};
pub use self::{
    compression::{decompress, gunzip},
    config::{ADVERTISE_KEY, ROUTE_KEY, RemotingConfig, RemotingRoute, VIP_KEY},
};
use crate::{Directory, Gateway, Io, Local, Protected};

/// Serves classic clients on the ports of a gateway.
pub struct Remoting {
    server: Arc<Server>,
}

impl Remoting {
    /// Serves clients through `gateway`, and tools through `admin` and `users`.
    pub fn new<L: Local, D: Directory>(
        config: RemotingConfig,
        gateway: &Gateway<L, D>,
        admin: Arc<Protected<impl Admin>>,
        users: Arc<impl Users>,
    ) -> Self {
        let server = Server {
            config,
            authorizer: gateway.inner.authorizer.clone(),
            closing: gateway.inner.closing(),
            clients: Clients::new(
                gateway.inner.config.clients_max,
                Arc::clone(&gateway.inner.classic_clients),
            ),
            leaders: Box::new(gateway.clone()),
            admin,
            users,
        };
        Self { server: Arc::new(server) }
    }

    /// Serves the remoting connections among `incoming`, and passes the others on. They end when
    /// the gateway is closed. Must be called within a tokio runtime.
    pub fn divert<S: Stream<Item = io::Result<Io>>>(
        self,
        incoming: S,
    ) -> impl Stream<Item = io::Result<Io>> + use<S> {
        let mut links = JoinSet::new();
        links.spawn(links::keep_all(Arc::clone(&self.server)));
        incoming.filter_map(move |accepted| {
            let _until_the_stream_is_dropped = &links;
            std::future::ready(match accepted {
                Ok(io) if io.is_remoting() => {
                    tokio::spawn(socket::serve(Arc::clone(&self.server), io));
                    None
                }
                other => Some(other),
            })
        })
    }
}

impl fmt::Debug for Remoting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remoting").field("config", &self.server.config).finish_non_exhaustive()
    }
}
