//! Polling for named conditions, with timeouts.

use std::time::{Duration, Instant};

/// Interval between two probes.
const PAUSE: Duration = Duration::from_millis(20);

/// Calls `probe` until it succeeds, and returns its value.
///
/// # Panics
/// After `budget`, with `condition` and the last error of `probe`.
pub async fn eventually<T>(
    condition: &str,
    budget: Duration,
    mut probe: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let start = Instant::now();
    loop {
        match probe().await {
            Ok(found) => return found,
            Err(error) => assert!(
                start.elapsed() < budget,
                "{condition}: timed out after {budget:?}; last error: {error}"
            ),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Calls `probe` repeatedly for the duration of `window`, to check that a condition keeps holding.
///
/// # Panics
/// As soon as `probe` fails, with `condition` and the error.
pub async fn throughout(
    condition: &str,
    window: Duration,
    mut probe: impl AsyncFnMut() -> Result<(), String>,
) {
    let start = Instant::now();
    while start.elapsed() < window {
        if let Err(error) = probe().await {
            panic!("{condition}: stopped holding after {:?}: {error}", start.elapsed());
        }
        tokio::time::sleep(PAUSE).await;
    }
}
