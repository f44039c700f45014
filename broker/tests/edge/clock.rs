//! A wall clock that one test can set ahead without affecting the others.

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

fn fake_now() -> Timestamp {
    let (beginning, since) = START.get().expect("told before anybody asks");
    let here = Handle::try_current().ok().map(|runtime| runtime.id());
    let set = SET.lock().unwrap();
    let ahead = set.iter().find(|(runtime, _)| Some(*runtime) == here);
    beginning.plus(since.elapsed()).plus(ahead.map_or(Duration::ZERO, |(_, ahead)| *ahead))
}
