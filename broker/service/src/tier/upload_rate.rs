//! Spaces uploads, so that together they keep to `tier.upload_rate`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use proto::TokenBucket;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

/// A changed rate applies to a waiting upload within this time.
const MAX_SLEEP: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct UploadRate {
    /// Bytes per second; 0 is unlimited.
    limit: AtomicU64,
    /// Has the debt of the last upload. Uploads take this lock in turn.
    bucket: Mutex<Option<TokenBucket>>,
}

impl UploadRate {
    pub(crate) fn set(&self, bytes_per_second: u64) {
        self.limit.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Waits until the previous upload has had its share of time.
    pub(crate) async fn admit(&self, bytes: u32) {
        let mut last = self.bucket.lock().await;
        while let Some(bucket) = &mut *last
            && let limit @ 1.. = self.limit.load(Ordering::Relaxed)
        {
            bucket.set_rate(limit);
            bucket.refill(Instant::now());
            if bucket.holds(0) {
                break;
            }
            sleep(bucket.time_until(0).min(MAX_SLEEP)).await;
        }

        let mut bucket = TokenBucket::without_burst(0, Instant::now());
        bucket.take(bytes.into());
        *last = Some(bucket);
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
