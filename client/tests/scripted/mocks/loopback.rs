//! Runs a mock server on a free loopback port. The tests of `cli` and `gateway` include this file.

use std::{net, thread, time::Duration};

use tokio::{
    net::TcpListener,
    runtime::{Builder, Runtime},
};

/// How long [`LoopbackServer::kill`] waits for the server's tasks to be dropped.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// A server with its own runtime, so that killing it closes all its connections. Dropping it kills
/// it.
#[derive(Debug)]
pub(crate) struct LoopbackServer {
    pub(crate) address: String,
    runtime: Option<Runtime>,
}

impl LoopbackServer {
    /// Binds a port, and runs `serve` on the new runtime.
    pub(crate) fn start<F>(serve: impl FnOnce(TcpListener) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<(), tonic::transport::Error>> + Send + 'static,
    {
        let listener = net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        listener.set_nonblocking(true).expect("a non-blocking socket");
        let address = listener.local_addr().expect("bound").to_string();
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");
        runtime.spawn(async move {
            let listener = TcpListener::from_std(listener).expect("inside a runtime");
            serve(listener).await.expect("it serves until it is killed");
        });
        Self { address, runtime: Some(runtime) }
    }

    /// Closes the port and all connections, and waits until that is done.
    pub(crate) fn kill(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // A blocking shutdown is not allowed inside another runtime.
            let shutdown = thread::spawn(move || runtime.shutdown_timeout(SHUTDOWN_TIMEOUT));
            shutdown.join().expect("the shutdown does not panic");
        }
    }
}

impl Drop for LoopbackServer {
    fn drop(&mut self) {
        self.kill();
    }
}
