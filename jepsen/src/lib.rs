//! The fault suite: Jepsen-style tests that run clients against a real cluster under faults and
//! check the history.
//!
//! [`history`] records a fault run's operations, faults and observations of the cluster.
//! [`checker`] has one checker per guarantee, [`export`] converts a history for third-party ones,
//! and [`report`] renders a run as HTML. [`class`] decides which failures are definite.
//! [`accounting`] is the cluster tests' history of sends, receives and acks. All of these are pure.
//!
//! [`run`] produces a history: [`db`] controls the processes and [`net`] the network between them,
//! [`nemesis`] schedules faults, [`generator`] generates operations, and [`client`] performs them.
//! The tests are black-box: they start the product's binaries and link only its protocol
//! definitions.

#![cfg_attr(not(test), warn(clippy::unwrap_used))]

pub mod accounting;
#[cfg(feature = "suite")]
pub mod checker;
pub mod class;
#[allow(clippy::print_stdout, clippy::print_stderr, reason = "a CLI prints to the terminal")]
#[cfg(feature = "suite")]
pub mod cli;
pub mod client;
pub mod db;
pub mod exit;
#[cfg(feature = "suite")]
pub mod export;
#[cfg(feature = "suite")]
pub mod generator;
pub mod history;
#[cfg(feature = "suite")]
pub mod nemesis;
pub mod net;
#[cfg(feature = "suite")]
mod operator;
#[cfg(feature = "suite")]
pub mod report;
#[allow(clippy::print_stdout, clippy::print_stderr, reason = "a run prints its progress")]
#[cfg(feature = "suite")]
pub mod run;

#[allow(clippy::print_stdout, reason = "the self-test prints its progress")]
#[cfg(feature = "suite")]
pub mod selftest;

#[cfg(feature = "suite")]
pub mod shrink;

pub use accounting::{
    Action, Anomaly, Error, Event, History, Message, Outcome, Position, Queue, Verdict, check,
};
