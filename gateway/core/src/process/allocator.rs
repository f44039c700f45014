//! Gives freed memory back to the system.

use std::time::Duration;

const PURGE_INTERVAL: Duration = Duration::from_secs(5);

/// Never returns. mimalloc purges only while it allocates, so a server that falls idle after a burst
/// would keep all of its memory.
pub async fn keep_purging() {
    loop {
        tokio::time::sleep(PURGE_INTERVAL).await;
        mimalloc::collect(false);
    }
}
