//! One test run: a dedicated cluster, clients, faults, final reads, and their history.

mod answering;
mod apart;
mod calibration;
mod drain;
mod evidence;
mod inside;
mod metrics;
mod options;
mod progress;
mod protocol;
mod readiness;
mod recorder;
mod scratch;
mod session;
mod setup;
mod shape;
mod store;
mod watch;
mod worker;

pub use apart::{Ended, judged, run_apart};
pub use evidence::{Keep, keep_disks};
pub use inside::{RUN_ID, enter};
pub use options::{Options, programs};
pub use protocol::Protocol;
pub use recorder::Recorder;
pub use scratch::{scratch, stale};
pub use session::run;
pub use store::directory;
pub use watch::Watch;
pub(crate) use worker::ask;

/// Says how a run goes.
pub(crate) fn note(what: &str) {
    println!("{what}");
}
