//! Gateways on loopback ports, each with its own runtime, so that it can be killed at once.

use std::{io, path::Path, sync::Arc};

use futures::Stream;
use gateway_core::{
    AdminFanout, Config, Gateway, Io, Local, LogLevel, Protected, Security, SecurityConfig,
    SharedDirectory,
    auth::AuthConfig,
    capacity::Capacity,
    server::Services,
    transport::{TlsMode, Transport},
};
use proto::session::sessions_server::SessionsServer;
use tokio::net::TcpListener;

use super::{ScriptedBroker, loopback::LoopbackServer};

/// Limits that no test reaches.
pub(crate) fn capacity() -> Arc<Capacity> {
    Capacity::new(100_000, 64 << 20, 256 << 20)
}

/// A gateway without access control.
pub(crate) fn gateway(
    config: Config,
    local: impl Local,
    directory: Arc<SharedDirectory>,
) -> Gateway {
    Gateway::start(&Security::default(), config, capacity(), Arc::new(local), directory)
}

pub(crate) fn fanout(directory: Arc<SharedDirectory>) -> AdminFanout {
    AdminFanout::new(Transport::default(), directory)
}

/// The services of a gateway, with an admin API that knows no broker group.
pub(crate) fn services(gateway: &Gateway) -> Services {
    let admin = Arc::new(Protected(fanout(Arc::default())));
    let users = Arc::new(fanout(Arc::default()));
    Services::new(gateway, admin, &users, LogLevel::default())
}

/// No access control, and optional TLS. With empty paths, the certificate is self-signed.
pub(crate) fn security(certificate_file: &Path, key_file: &Path) -> Security {
    let config = SecurityConfig {
        auth: &AuthConfig::default(),
        tls_mode: TlsMode::Optional,
        certificate_file,
        key_file,
        ca_file: Path::new(""),
    };
    Security::load(config, vec!["localhost:1".into()]).expect("valid settings")
}

/// Accepts plaintext, and TLS with a self-signed certificate.
pub(crate) fn incoming(port: TcpListener) -> impl Stream<Item = io::Result<Io>> {
    security(Path::new(""), Path::new("")).incoming(vec![port], 10_000)
}

/// Serves the gateway that `build` returns, and the sessions of `broker` if there is one.
pub(crate) fn start_node(
    build: impl FnOnce() -> Gateway + Send + 'static,
    broker: Option<ScriptedBroker>,
) -> LoopbackServer {
    LoopbackServer::start(move |port| {
        let mut services = services(&build());
        if let Some(broker) = broker {
            services = services.add_service(SessionsServer::new(broker));
        }
        services.serve(incoming(port), std::future::pending())
    })
}

/// A broker with its own access point and an empty directory.
pub(crate) fn start_broker(broker: &ScriptedBroker) -> LoopbackServer {
    let local = broker.clone();
    let build = move || gateway(Config::new("broker", 1), local, Arc::default());
    start_node(build, Some(broker.clone()))
}
