//! A limit on in-flight bytes.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

/// Limits the number of bytes in flight at a time.
#[derive(Debug)]
pub struct Budget {
    pub(super) used: AtomicUsize,
    bound: usize,
}

/// Bytes reserved from a budget, released on drop.
#[derive(Debug)]
pub struct Lease {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Budget {
    /// Creates an unused budget of `bound` bytes.
    pub fn new(bound: usize) -> Arc<Self> {
        Arc::new(Budget { used: AtomicUsize::new(0), bound })
    }

    /// Bytes currently reserved.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// The limit.
    pub fn bound(&self) -> usize {
        self.bound
    }

    /// Reserves `bytes`, or returns `None` if that would exceed the limit. A request larger than
    /// the whole budget succeeds when nothing else is in flight.
    pub fn take(self: &Arc<Self>, bytes: usize) -> Option<Lease> {
        let mut lease = Lease { budget: Arc::clone(self), bytes: 0 };
        lease.grow(bytes).then_some(lease)
    }
}

impl Lease {
    /// Reserves `bytes` more, or returns false if that would exceed the limit. The only lease of a
    /// budget may exceed it.
    pub fn grow(&mut self, bytes: usize) -> bool {
        let Budget { used, bound } = &*self.budget;
        let grown = used.try_update(Ordering::Relaxed, Ordering::Relaxed, |used| {
            let after = used.checked_add(bytes)?;
            (used == self.bytes || after <= *bound).then_some(after)
        });
        self.bytes += grown.map_or(0, |_| bytes);
        grown.is_ok()
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_taken_up_to_the_bound_and_given_back() {
        let budget = Budget::new(10);
        let six = budget.take(6).expect("room");
        assert!(budget.take(5).is_none());
        let four = budget.take(4).expect("room");
        assert_eq!(budget.used(), 10);
        drop((six, four));
        assert_eq!(budget.used(), 0);
        assert!(budget.take(99).is_some(), "alone, even a large one");
    }
}
