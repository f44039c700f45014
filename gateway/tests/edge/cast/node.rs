//! A node with its own port and runtime, so that it can be killed at once.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use gateway::{
    AdminFanout, Directory, Gateway, Local, LogLevel, Protected, SharedDirectory, TlsConfig,
    listener, server::Services,
};
use proto::session::sessions_server::SessionsServer;
use tokio::{net::TcpListener, runtime::Runtime, sync::oneshot};

use super::ScriptedBroker;

/// Timeout for the runtime to shut down.
const DEATH: Duration = Duration::from_secs(10);

/// A running gateway. Dropping it kills it.
#[derive(Debug)]
pub struct Node {
    pub address: String,
    runtime: Option<Runtime>,
}

impl Node {
    /// Builds the gateway on the node's own runtime and serves it, with the sessions of a broker if
    /// there is one.
    pub async fn start<L: Local, D: Directory>(
        build: impl FnOnce() -> Gateway<L, D> + Send + 'static,
        broker: Option<ScriptedBroker>,
    ) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let (told, address) = oneshot::channel::<SocketAddr>();
        runtime.spawn(async move {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            told.send(listener.local_addr().expect("bound")).expect("the test waits");
            let tls = TlsConfig::self_signed(&["localhost".into()]).expect("a certificate");
            let admin = || AdminFanout::new(SharedDirectory::default());
            let protected = Arc::new(Protected(admin()));
            let mut services = Services::new(&build(), protected, &admin(), LogLevel::default());
            if let Some(broker) = broker {
                services = services.add_service(SessionsServer::new(broker));
            }
            services
                .serve(listener::incoming(vec![listener], tls), std::future::pending())
                .await
                .expect("it serves until it dies");
        });
        let address = address.await.expect("the node starts").to_string();
        Self { address, runtime: Some(runtime) }
    }

    /// A broker with its own access point and an empty directory.
    pub async fn broker(broker: &ScriptedBroker) -> Self {
        let (local, sessions) = (broker.clone(), broker.clone());
        let build = move || {
            let directory = SharedDirectory::default();
            Gateway::start(gateway::Config::new("broker", 1), local, directory)
        };
        Self::start(build, Some(sessions)).await
    }

    /// Kills the node: connections are reset, and the port is closed.
    pub fn kill(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // A runtime cannot be shut down from within one. Wait, so that its sockets are closed.
            let dead = std::thread::spawn(move || runtime.shutdown_timeout(DEATH));
            dead.join().expect("nothing panics");
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}
