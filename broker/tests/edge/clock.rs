//! A wall clock that one test can set ahead without affecting the others.
//!
//! A test that needs a timer to be pending gives it an hour, and moves the clock when it is ready.
//! So its result does not depend on how long its calls take.

use std::{
    sync::{Mutex, OnceLock},
    time::{Duration, Instant},
};

use proto::{
    Timestamp,
    clock::{override_clock, wall_now},
};
use tokio::runtime::{Handle, Id};

/// The real time when the first test set its clock.
static START: OnceLock<(Timestamp, Instant)> = OnceLock::new();
/// Clock offsets by runtime: each test has its own, and its node runs on it.
static SET: Mutex<Vec<(Id, Duration)>> = Mutex::new(Vec::new());

/// Sets this test's clock ahead of the real time.
pub(crate) fn set_ahead(by: Duration) {
    START.get_or_init(|| (wall_now(), Instant::now()));
    let here = Handle::current().id();
    let mut set = SET.lock().unwrap();
    set.retain(|(runtime, _)| *runtime != here);
    set.push((here, by));
    override_clock(fake_now);
}

/// Moves this test's clock forward to `time`, from where it runs on.
pub(crate) fn advance_to(time: Timestamp) {
    set_ahead(offset() + time.since(wall_now()));
}

fn offset() -> Duration {
    let here = Handle::try_current().ok().map(|runtime| runtime.id());
    let set = SET.lock().unwrap();
    let ahead = set.iter().find(|(runtime, _)| Some(*runtime) == here);
    ahead.map_or(Duration::ZERO, |(_, ahead)| *ahead)
}

fn fake_now() -> Timestamp {
    let (beginning, since) = START.get().expect("set before the override");
    beginning.plus(since.elapsed()).plus(offset())
}
