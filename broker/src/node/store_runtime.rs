//! Threads for the requests to an object store, so that checksums and TLS delay no client.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};

/// Dropping it stops its tasks.
#[derive(Debug)]
pub(super) struct StoreRuntime(Option<Runtime>);

impl StoreRuntime {
    pub(super) fn new(name: &str, threads: usize) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name(name)
            .enable_all()
            .build()?;
        Ok(Self(Some(runtime)))
    }

    pub(super) fn handle(&self) -> &Handle {
        self.0.as_ref().expect("only `drop` takes it").handle()
    }

    /// Runs until the returned future is dropped.
    pub(super) async fn run(self) {
        std::future::pending::<()>().await;
    }
}

impl Drop for StoreRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
