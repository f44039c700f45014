//! Limits how many clusters of one test process run at a time.

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::scale::scaled;

/// Clusters mostly wait, so two cores serve this many.
const SLOTS: u32 = 6;
static PERMITS: Semaphore = Semaphore::const_new(SLOTS as usize);

/// Reserves the share of an ordinary cluster.
pub(crate) async fn shared() -> SemaphorePermit<'static> {
    PERMITS.acquire_many(scaled(1, 2)).await.expect("never closed")
}

/// Reserves the machine for a test that loads or measures it: all of it in the long run, a double
/// share in the short run, which asserts no time limits.
///
/// # Panics
/// Never: the semaphore is not closed.
pub async fn alone() -> SemaphorePermit<'static> {
    PERMITS.acquire_many(scaled(2, SLOTS)).await.expect("never closed")
}
