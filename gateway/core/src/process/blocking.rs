//! Runs blocking or long work outside the threads that serve clients.

use std::{any::Any, future::pending, panic::resume_unwind};

use tokio::task::{JoinHandle, spawn_blocking};

/// Runs `work` on tokio's blocking pool and propagates its panic. During runtime shutdown no new
/// work starts, and the future stays pending until it is dropped with the runtime.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_erased(Box::new(|| Box::new(work()))).await {
        Ok(done) => *done.downcast().expect("the result of `work`"),
        Err(ended) => match ended.try_into_panic() {
            Ok(panic) => resume_unwind(panic),
            Err(_cancelled) => pending().await,
        },
    }
}

/// Not generic, so that tokio's task code is compiled once and not for each caller.
fn spawn_erased(
    work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>,
) -> JoinHandle<Box<dyn Any + Send>> {
    spawn_blocking(work)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn the_end_of_the_process_is_no_panic() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let handle = runtime.handle().clone();
        runtime.shutdown_background();
        // Like a scrape that arrives during shutdown.
        let _late = handle.enter();
        assert_eq!(run_blocking(|| "made").now_or_never(), None);
    }
}
