//! Limits how many clusters of one test process run at a time, as under plain `cargo test`.

use tokio::sync::{Semaphore, SemaphorePermit};

/// Clusters mostly wait, so two cores serve this many.
const SLOTS: u32 = 6;
static PERMITS: Semaphore = Semaphore::const_new(SLOTS as usize);

/// Reserves the share of an ordinary cluster.
pub(crate) async fn shared() -> SemaphorePermit<'static> {
    PERMITS.acquire().await.expect("never closed")
}

/// Reserves a double share, for a test that loads the machine.
///
/// # Panics
/// Never: the semaphore is not closed.
pub async fn alone() -> SemaphorePermit<'static> {
    PERMITS.acquire_many(2).await.expect("never closed")
}
