//! Self-test options: directories, parallelism, seeds and deadline.

use std::path::PathBuf;
use std::time::Instant;

/// Where runs are made and kept.
#[derive(Debug, Clone)]
pub struct Place {
    /// Directory of `broker` and `namesrv`; that of this program if absent.
    pub bin: Option<PathBuf>,
    pub store: PathBuf,
    pub disks: PathBuf,
    /// Runs at a time.
    pub jobs: usize,
    /// Seeds that are tried for a bug until it is found; a run without a bug has the first.
    pub seeds: Vec<u64>,
    /// Whether each setup is run without a bug, too.
    pub controls: bool,
    /// When all of it has to be over, if ever.
    pub until: Option<Instant>,
}
