//! Work that waits for disks or takes long, away from the threads that serve clients.

use std::{future::pending, panic::resume_unwind};

use tokio::task::spawn_blocking;

/// Does `work` where it may take its time. A panic there is one here. While the process ends,
/// nothing new is begun, and whoever waits for it ends with everything else.
pub async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work).await {
        Ok(done) => done,
        Err(ended) => match ended.try_into_panic() {
            Ok(panic) => resume_unwind(panic),
            Err(_cancelled) => pending().await,
        },
    }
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
        // As a page that is asked for by now.
        let _late = handle.enter();
        assert_eq!(off_thread(|| "made").now_or_never(), None);
    }
}
