//! The counter of forwarded requests.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

/// Counts the attempts to forward client requests to other nodes. Clones share the count.
#[derive(Debug, Clone, Default)]
pub struct Hops(Arc<AtomicU64>);

impl Hops {
    /// The total since the process started.
    pub fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn increment(&self) {
        self.add(1);
    }

    pub fn add(&self, requests: usize) {
        self.0.fetch_add(requests as u64, Ordering::Relaxed);
    }
}
