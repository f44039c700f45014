//! One test run: a dedicated cluster, clients, faults, final reads, and their history.

mod calibration;
mod child;
mod disk_archive;
mod drain;
mod isolation;
mod metrics;
mod monitor;
mod options;
mod progress;
mod protocol;
mod readiness;
mod recorder;
mod scratch;
mod session;
mod setup;
mod store;
mod tier;
mod transaction_checks;
mod worker;
mod workloads;

pub use child::{ChildRun, latest_results, run_in_child};
pub use disk_archive::{Keep, keep_disks};
pub use isolation::{RUN_ID, enter};
pub use monitor::Monitor;
pub use options::{Options, programs};
pub use protocol::Protocol;
pub use recorder::Recorder;
pub use scratch::{scratch, stale};
pub use session::run;
pub use store::directory;

pub(crate) use worker::perform_once;

/// Prints a progress message.
pub(crate) fn note(message: &str) {
    println!("{message}");
}
