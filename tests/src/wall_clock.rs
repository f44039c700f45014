//! The wall clock of one node, moved by libfaketime. Its monotonic clock is left alone.

use std::fs;
use std::path::PathBuf;

use crate::node::Node;

/// The dynamic loader expands `$LIB`. This is the thread-safe build: the other one returns the real
/// time now and then, when two threads read the clock at once.
const LIBRARY: &str = "/usr/$LIB/faketime/libfaketimeMT.so.1";

/// Controls the offset of a node's clock from the real time.
#[derive(Debug)]
pub struct WallClock(PathBuf);

impl WallClock {
    /// Takes effect at the node's next start.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        let clock = Self(node.directory().with_extension("clock"));
        clock.set_offset(0);
        node.process().set_prefix(vec![
            "env".into(),
            format!("LD_PRELOAD={LIBRARY}"),
            format!("FAKETIME_TIMESTAMP_FILE={}", clock.0.display()),
            "FAKETIME_DONT_FAKE_MONOTONIC=1".into(),
            "FAKETIME_NO_CACHE=1".into(),
        ]);
        clock
    }

    /// # Panics
    /// When the control file cannot be written.
    pub fn set_offset(&self, seconds: i64) {
        let next = self.0.with_extension("next");
        fs::write(&next, format!("{seconds:+}\n")).expect("a clock file");
        fs::rename(next, &self.0).expect("a clock file");
    }
}
