//! Runs disk I/O without blocking the async runtime.

use std::any::Any;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::spawn_blocking;

use crate::snapshot::Error;

/// Runs disk I/O on the blocking pool. On a current-thread runtime it runs inline, because the
/// simulation allows no other threads.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return work();
    }
    // One type for all callers, so that tokio's task code is not compiled for each.
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    match spawn_blocking(work).await {
        Ok(result) => *result.downcast().expect("the result of `work`"),
        Err(ended) => match ended.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down.
            Err(_) => Err(Error::Stopped),
        },
    }
}

/// [`run_blocking`] for an operation of the log.
pub(crate) async fn run_blocking_log<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, commitlog::Error> + Send + 'static,
) -> Result<T, commitlog::Error> {
    let done = run_blocking(move || Ok(work())).await;
    done.unwrap_or(Err(commitlog::Error::Closed))
}
