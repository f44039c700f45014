//! Measures this machine's scheduling delay, on which timing measurements depend.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// What is asked for.
const NAP: Duration = Duration::from_millis(10);

/// By how much sleeps of this process were too long, in µs at the 99th percentile; measured until
/// `over`.
pub(super) async fn calibrate(over: &AtomicBool) -> u64 {
    let mut late: Vec<u64> = Vec::new();
    while !over.load(Ordering::Relaxed) {
        let began = Instant::now();
        tokio::time::sleep(NAP).await;
        let by = began.elapsed().saturating_sub(NAP);
        let swallowed = usize::try_from(by.as_micros() / NAP.as_micros()).unwrap_or(0);
        let by = u64::try_from(by.as_micros()).unwrap_or(u64::MAX);
        // A stall of two seconds is one nap, and counts for all that it swallowed.
        late.extend(std::iter::repeat_n(by, 1 + swallowed));
    }
    late.sort_unstable();
    late.get(late.len().saturating_sub(1) * 99 / 100).copied().unwrap_or(0)
}
