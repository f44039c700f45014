//! `fault.time_shift`: lets a test age a broker group, by adding the seconds in a file to log time.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

/// Reads the file now, and again at each SIGUSR1 until the returned future is dropped.
///
/// # Panics
/// If the file holds no number: the test is broken.
pub(super) fn follow(file: PathBuf) -> impl Future<Output = ()> {
    let mut signals = signal(SignalKind::user_defined1()).expect("SIGUSR1 can be handled");
    apply(&file);
    async move {
        while signals.recv().await.is_some() {
            apply(&file);
        }
    }
}

fn apply(file: &Path) {
    let text = std::fs::read_to_string(file).expect("the file of fault.time_shift is readable");
    let seconds = text.trim().parse().expect("the file of fault.time_shift holds seconds");
    raft::LogClock::shift(Duration::from_secs(seconds));
}
