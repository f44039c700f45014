//! Per-node wall clocks, which can be skewed and set. Simulated time itself advances uniformly.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use proto::Timestamp;
use tokio::runtime::{Handle, Id};

/// What a clock that is right shows when a simulation begins. A wrong one may show less.
const BEGINNING_MS: u64 = 1_000_000_000;
/// How far a clock is off at most, in either direction.
const OFF_MS: u64 = 30_000;
/// Where a clock may be set to, as if the simulation began now.
pub(crate) const SETTINGS_MS: std::ops::Range<u64> = BEGINNING_MS - OFF_MS..BEGINNING_MS + OFF_MS;

/// By whose runtime a clock is looked at. Each node has its own.
static IN_USE: Mutex<Vec<(Id, Clock)>> = Mutex::new(Vec::new());

fn in_use() -> MutexGuard<'static, Vec<(Id, Clock)>> {
    IN_USE.lock().expect("nobody panics with it")
}

/// What it showed when the simulation began. Clones are the same clock.
#[derive(Debug, Clone)]
pub(crate) struct Clock(Arc<AtomicU64>);

impl Clock {
    /// One that is right.
    pub(crate) fn new() -> Clock {
        Clock(Arc::new(AtomicU64::new(BEGINNING_MS)))
    }

    pub(crate) fn set(&self, beginning_ms: u64) {
        self.0.store(beginning_ms, Ordering::Relaxed);
    }

    /// From now on this one counts for everything on the present runtime.
    pub(crate) fn use_here(&self) {
        let mut clocks = in_use();
        // That of the node's last run is gone.
        clocks.retain(|(_, clock)| !Arc::ptr_eq(&clock.0, &self.0));
        clocks.push((Handle::current().id(), self.clone()));
    }
}

/// What the clock of whoever asks shows.
pub(crate) fn show() -> Timestamp {
    let here = Handle::try_current().ok().map(|runtime| runtime.id());
    let clocks = in_use();
    let own = clocks.iter().find(|(runtime, _)| Some(*runtime) == here);
    let beginning = own.map_or(BEGINNING_MS, |(_, clock)| clock.0.load(Ordering::Relaxed));
    Timestamp(beginning).plus(turmoil::sim_elapsed().unwrap_or_default())
}
