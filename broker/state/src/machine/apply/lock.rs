//! The lock of the state, which lets an apply in between two pages of a listing.
//!
//! The standard `RwLock` only wakes a waiting writer when the last reader leaves. A reader that locks
//! again at once is faster than that wake-up, and can keep the writer out for a whole listing. The
//! released API returns the standard guard, which rules out the lock of another library.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};

use proto::internal::Unpoisoned;

#[derive(Debug)]
pub(super) struct WriterFirstLock<T> {
    value: RwLock<T>,
    /// A writer holds it while it waits for `value`.
    turnstile: Mutex<()>,
    /// Spares readers the turnstile while it is open.
    has_waiting_writer: AtomicBool,
}

impl<T> WriterFirstLock<T> {
    pub(super) fn new(value: T) -> Self {
        Self {
            value: RwLock::new(value),
            turnstile: Mutex::default(),
            has_waiting_writer: AtomicBool::new(false),
        }
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, T> {
        if self.has_waiting_writer.load(Ordering::Acquire) {
            drop(self.turnstile.lock());
        }
        self.value.read().unpoisoned()
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, T> {
        let _turnstile = self.turnstile.lock();
        self.has_waiting_writer.store(true, Ordering::Release);
        let guard = self.value.write().unpoisoned();
        self.has_waiting_writer.store(false, Ordering::Relaxed);
        guard
    }
}

#[cfg(test)]
mod tests {
    use std::thread;
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn a_waiting_writer_comes_before_the_readers_next_page() {
        let lock = WriterFirstLock::new(0);
        let deadline = Instant::now() + Duration::from_mins(2);

        for writes in 1..=20 {
            thread::scope(|scope| {
                let page = lock.read();
                scope.spawn(|| *lock.write() += 1);
                while !lock.has_waiting_writer.load(Ordering::Acquire) {
                    assert!(Instant::now() < deadline, "the writer does not wait");
                    thread::yield_now();
                }

                drop(page);
                assert_eq!(*lock.read(), writes);
            });
        }
    }
}
