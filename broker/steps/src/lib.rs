//! Counts the basic blocks that threads execute in `broker/costs`, which `.ci/rustc`
//! instruments. Unlike a time, the count does not depend on the machine or its load. Without
//! instrumentation, every count is 0.

use std::cell::{Cell, OnceCell};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

thread_local! {
    static STEPS: Cell<u64> = const { Cell::new(0) };
    static METER: OnceCell<Arc<Meter>> = const { OnceCell::new() };
}

/// Instrumented code calls this in each basic block.
#[expect(unsafe_code, reason = "LLVM's SanitizerCoverage prescribes the symbol's name")]
#[unsafe(no_mangle)]
extern "C" fn __sanitizer_cov_trace_pc() {
    STEPS.set(STEPS.get() + 1);
    with_meter(|meter| _ = meter.steps.fetch_add(1, Relaxed));
}

/// Does nothing on a thread that has no meter, or is ending.
fn with_meter(update: impl FnOnce(&Meter)) {
    _ = METER.try_with(|meter| meter.get().map(|meter| update(meter)));
}

/// Returns the result of `work`, and its steps on this thread.
pub fn count<T>(work: impl FnOnce() -> T) -> (T, u64) {
    let start = STEPS.get();
    let result = work();
    (result, STEPS.get() - start)
}

/// The cost of some work, in steps.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cost {
    pub steps: u64,
    /// The most steps during one hold of a lock whose guard is [`Held`].
    pub longest_hold: u64,
}

/// Adds up the steps of several threads.
#[derive(Debug)]
pub struct Meter {
    steps: AtomicU64,
    longest_hold: AtomicU64,
}

impl Meter {
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::new(Self { steps: AtomicU64::new(0), longest_hold: AtomicU64::new(0) })
    }

    /// Counts the steps of the current thread from now on.
    ///
    /// # Panics
    /// The thread has a meter already.
    pub fn attach(self: &Arc<Self>) {
        METER.with(|meter| meter.set(Arc::clone(self))).expect("a thread has one meter");
    }

    /// Returns the cost since the last call.
    pub fn take(&self) -> Cost {
        Cost {
            steps: self.steps.swap(0, Relaxed),
            longest_hold: self.longest_hold.swap(0, Relaxed),
        }
    }
}

/// The guard of a lock. It reports the steps until its release to the thread's [`Meter`].
#[derive(Debug)]
pub struct Held<G> {
    guard: G,
    start: u64,
}

impl<G> From<G> for Held<G> {
    fn from(guard: G) -> Self {
        Self { guard, start: STEPS.get() }
    }
}

impl<G: Deref> Deref for Held<G> {
    type Target = G::Target;

    fn deref(&self) -> &Self::Target {
        &self.guard
    }
}

impl<G> Drop for Held<G> {
    fn drop(&mut self) {
        report_hold(self.start);
    }
}

/// Not generic, so that it is not compiled into the instrumented crate.
#[inline(never)]
fn report_hold(start: u64) {
    let steps = STEPS.get() - start;
    with_meter(|meter| _ = meter.longest_hold.fetch_max(steps, Relaxed));
}
