//! The command line of `jepsen-sim`.

use std::path::PathBuf;

use clap::Parser;
use commitlog::Bug;

/// Runs one seed.
#[derive(Debug, Clone, Parser)]
#[command(name = "jepsen-sim", version)]
pub(crate) struct Args {
    #[arg(long)]
    pub(crate) seed: u64,
    /// Simulates a random history of two regions.
    #[arg(long)]
    pub(crate) histories: bool,
    /// Simulated seconds with faults, or the steps of a history.
    #[arg(long, default_value_t = 15)]
    pub(crate) time: u64,
    /// Name of a bug to inject.
    #[arg(long)]
    pub(crate) bug: Option<Bug>,
    /// An empty directory for identities and snapshots.
    #[arg(long)]
    pub(crate) dir: PathBuf,
    /// File for the event journal.
    #[arg(long)]
    pub(crate) journal: Option<PathBuf>,
}
