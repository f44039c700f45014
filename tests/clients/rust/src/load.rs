//! Generates a send load and measures its CPU cost. `tests/src/bin/bench_clients` includes this
//! file to measure the SDK in the same way.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The unit of CPU times in `/proc` (`USER_HZ`).
const TICK: Duration = Duration::from_millis(10);

/// The concurrency and duration of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Load {
    /// Concurrent calls.
    pub(crate) in_flight: u64,
    /// Unmeasured time to set up connections and routes, and to warm the server's caches.
    pub(crate) warm_up: Duration,
    pub(crate) measured: Duration,
}

/// The result of the measured period.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Outcome {
    /// Acknowledged messages.
    pub(crate) messages: u64,
    pub(crate) took: Duration,
    /// CPU time of all threads of this process.
    pub(crate) processor: Duration,
}

/// Keeps `load.in_flight` calls running. Each returns the number of messages that it stored.
pub(crate) async fn measure<F, T>(load: Load, call: F) -> Result<Outcome, String>
where
    F: Fn() -> T + Clone + Send + 'static,
    T: Future<Output = Result<u64, String>> + Send,
{
    let stored = Arc::new(AtomicU64::new(0));
    let over = Arc::new(AtomicBool::new(false));
    let callers: Vec<_> = (0..load.in_flight)
        .map(|_| {
            let call = call.clone();
            let stored = Arc::clone(&stored);
            let over = Arc::clone(&over);
            tokio::spawn(async move {
                while !over.load(Ordering::Relaxed) {
                    stored.fetch_add(call().await?, Ordering::Relaxed);
                }
                Ok::<(), String>(())
            })
        })
        .collect();
    tokio::time::sleep(load.warm_up).await;
    let start = Instant::now();
    let before = stored.load(Ordering::Relaxed);
    let processor = processor()?;
    tokio::time::sleep(load.measured).await;
    let outcome = Outcome {
        messages: stored.load(Ordering::Relaxed) - before,
        took: start.elapsed(),
        processor: self::processor()?.saturating_sub(processor),
    };
    over.store(true, Ordering::Relaxed);
    for caller in callers {
        caller.await.map_err(|panic| panic.to_string())??;
    }
    Ok(outcome)
}

/// The CPU time that this process has used.
fn processor() -> Result<Duration, String> {
    let stat = std::fs::read_to_string("/proc/self/stat").map_err(|error| error.to_string())?;
    // The name in parentheses may contain anything. User and system time follow 11 fields later.
    let times = stat.rsplit(") ").next().unwrap_or_default().split(' ').skip(11).take(2);
    let ticks: u32 = times.filter_map(|ticks| ticks.parse::<u32>().ok()).sum();
    Ok(TICK * ticks)
}
