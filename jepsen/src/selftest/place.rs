//! Self-test options: directories, parallelism, seeds and deadline.

use std::path::PathBuf;
use std::time::Instant;

#[derive(Debug, Clone)]
pub struct Place {
    /// The directory of `broker` and `namesrv`; by default that of this binary.
    pub bin: Option<PathBuf>,
    pub store: PathBuf,
    pub disks: PathBuf,
    /// Parallel runs.
    pub jobs: usize,
    /// The seeds to try until a bug is detected. Control runs use the first.
    pub seeds: Vec<u64>,
    /// Whether each setup also gets a control run without a bug.
    pub controls: bool,
    /// The deadline for the whole self-test.
    pub until: Option<Instant>,
}
