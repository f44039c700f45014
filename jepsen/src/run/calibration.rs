//! Measures this machine's scheduling delay, on which timing measurements depend.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const SLEEP: Duration = Duration::from_millis(10);

/// Measures by how much this process oversleeps, until `stop` is set. Returns the p99 in µs.
pub(super) async fn calibrate(stop: &AtomicBool) -> u64 {
    let mut delays: Vec<u64> = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let began = Instant::now();
        tokio::time::sleep(SLEEP).await;
        let by = began.elapsed().saturating_sub(SLEEP);
        let missed_samples = usize::try_from(by.as_micros() / SLEEP.as_micros()).unwrap_or(0);
        let by = u64::try_from(by.as_micros()).unwrap_or(u64::MAX);
        // A long stall counts once for each sample that it displaced, to avoid coordinated
        // omission.
        delays.extend(std::iter::repeat_n(by, 1 + missed_samples));
    }
    delays.sort_unstable();
    delays.get(delays.len().saturating_sub(1) * 99 / 100).copied().unwrap_or(0)
}
