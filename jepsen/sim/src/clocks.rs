//! Per-node wall clocks, which can be skewed and set. Simulated time itself advances uniformly.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use proto::Timestamp;
use tokio::runtime::{Handle, Id};

/// The time of a correct clock at the start of a simulation. It leaves room for negative skew.
const START_MS: u64 = 1_000_000_000;
/// Maximum skew in either direction.
const MAX_SKEW_MS: u64 = 30_000;
/// The range of values for [`Clock::set`].
pub(crate) const SKEWED_START_MS: std::ops::Range<u64> =
    START_MS - MAX_SKEW_MS..START_MS + MAX_SKEW_MS;

/// The clock of each runtime. Every node has its own runtime.
static CLOCKS: Mutex<Vec<(Id, Clock)>> = Mutex::new(Vec::new());

fn clocks_by_runtime() -> MutexGuard<'static, Vec<(Id, Clock)>> {
    CLOCKS.lock()
}

/// A wall clock, stored as its reading at the start of the simulation. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Clock(Arc<AtomicU64>);

impl Clock {
    /// A clock without skew.
    pub(crate) fn new() -> Clock {
        Clock(Arc::new(AtomicU64::new(START_MS)))
    }

    pub(crate) fn set(&self, start_ms: u64) {
        self.0.store(start_ms, Ordering::Relaxed);
    }

    /// Makes this the clock of the current runtime.
    pub(crate) fn install(&self) {
        let mut clocks = clocks_by_runtime();
        // Forget the runtime of the node's previous run.
        clocks.retain(|(_, clock)| !Arc::ptr_eq(&clock.0, &self.0));
        clocks.push((Handle::current().id(), self.clone()));
    }
}

/// The wall-clock time of the calling node.
pub(crate) fn now() -> Timestamp {
    let current = Handle::try_current().ok().map(|runtime| runtime.id());
    let clocks = clocks_by_runtime();
    let own = clocks.iter().find(|(runtime, _)| Some(*runtime) == current);
    let start = own.map_or(START_MS, |(_, clock)| clock.0.load(Ordering::Relaxed));
    Timestamp(start).plus(turmoil::sim_elapsed().unwrap_or_default())
}
