//! Spaces uploads, so that together they keep to `tier.upload_rate`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

/// A changed rate applies to a waiting upload within this time.
const MAX_SLEEP: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct UploadRate {
    /// Bytes per second; 0 is unlimited.
    limit: AtomicU64,
    /// When the last upload began, and its size. Uploads take this lock in turn.
    last: Mutex<Option<(Instant, u32)>>,
}

impl UploadRate {
    pub(crate) fn set(&self, bytes_per_second: u64) {
        self.limit.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Waits until the previous upload has had its share of time.
    pub(crate) async fn admit(&self, bytes: u32) {
        let mut last = self.last.lock().await;
        while let Some((began, size)) = *last
            && let limit @ 1.. = self.limit.load(Ordering::Relaxed)
        {
            let end = began + Duration::from_micros(u64::from(size) * 1_000_000 / limit);
            if end <= Instant::now() {
                break;
            }
            sleep_until(end.min(Instant::now() + MAX_SLEEP)).await;
        }
        *last = Some((Instant::now(), bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn uploads_share_the_rate_and_follow_a_change() {
        let rate = UploadRate::default();
        rate.set(1000);
        let began = Instant::now();
        futures::future::join_all([2000, 3000, 60_000].map(|bytes| rate.admit(bytes))).await;
        assert_eq!(began.elapsed().as_secs(), 5);
        tokio::join!(rate.admit(1), async { rate.set(0) });
        assert_eq!(began.elapsed().as_secs(), 5);
    }
}
