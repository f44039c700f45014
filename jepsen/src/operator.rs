//! The operator run: routine administration and one faulty disk must not lose messages.
//!
//! It needs two broker groups and clients that follow routes, so it has its own history and
//! checker.

mod check;
mod client;
mod consumer;
mod disks;
mod failures;
mod history;
mod ledger;
mod mixed;
mod mqadmin;
mod options;
mod placement;
mod producer;
mod queues;
mod regions;
mod session;
mod stage;

pub(crate) use options::{Nemesis, Options};
pub(crate) use session::run;
