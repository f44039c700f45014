//! The one way to take a lock of the standard library.
//!
//! The locks stay those of `std`, because others would change the auto traits of released types.

use std::sync::LockResult;

/// Unwraps the result of taking a lock.
pub trait Unpoisoned<T> {
    /// Returns the guard or value.
    ///
    /// # Panics
    ///
    /// If an earlier holder panicked, since it may have left its change half done. The shipped
    /// programs exit at the first panic, so they never get here.
    fn unpoisoned(self) -> T;
}

impl<T> Unpoisoned<T> for LockResult<T> {
    #[inline]
    #[track_caller]
    fn unpoisoned(self) -> T {
        self.expect("an earlier holder of this lock panicked")
    }
}
