//! Gateways on loopback ports, each with its own runtime, so that it can be killed at once.

use std::sync::Arc;

use gateway_core::{
    AdminFanout, Config, Directory, Gateway, Local, LogLevel, Protected, SharedDirectory,
    TlsConfig, listener, server::Services,
};
use proto::session::sessions_server::SessionsServer;

use super::{ScriptedBroker, loopback::LoopbackServer};

/// Serves the gateway that `build` returns, and the sessions of `broker` if there is one.
pub(crate) fn start_node<L: Local, D: Directory>(
    build: impl FnOnce() -> Gateway<L, D> + Send + 'static,
    broker: Option<ScriptedBroker>,
) -> LoopbackServer {
    LoopbackServer::start(move |port| {
        let tls = TlsConfig::self_signed(&["localhost".into()]).expect("a certificate");
        let admin = || AdminFanout::new(SharedDirectory::default());
        let protected = Arc::new(Protected(admin()));
        let mut services = Services::new(&build(), protected, &admin(), LogLevel::default());
        if let Some(broker) = broker {
            services = services.add_service(SessionsServer::new(broker));
        }
        services.serve(listener::incoming(vec![port], tls), std::future::pending())
    })
}

/// A broker with its own access point and an empty directory.
pub(crate) fn start_broker(broker: &ScriptedBroker) -> LoopbackServer {
    let local = broker.clone();
    let build = move || Gateway::start(Config::new("broker", 1), local, SharedDirectory::default());
    start_node(build, Some(broker.clone()))
}
