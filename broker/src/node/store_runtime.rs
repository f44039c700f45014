//! Threads for the requests to an object store, so that checksums and TLS delay no client.

use std::io;

use tokio::runtime::{Handle, Runtime};

use super::threads;

/// Threads for file calls and checksums, as many as there are reads of a search.
const MAX_BLOCKING_THREADS: usize = 32;

/// Dropping it stops its tasks.
#[derive(Debug)]
pub(super) struct StoreRuntime(Option<Runtime>);

impl StoreRuntime {
    pub(super) fn new(name: &str, workers: usize) -> io::Result<Self> {
        let runtime = threads::runtime_builder(name, workers)
            .max_blocking_threads(MAX_BLOCKING_THREADS)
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
