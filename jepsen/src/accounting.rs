//! Message accounting for the cluster tests: a history of sends, receives and acks, one event per
//! operation, and its checker.
//!
//! Any client can record this history (the cluster tests, the demo, official clients in other
//! languages), because it needs only a clock and one JSON line per operation. The histories of
//! fault runs ([`crate::history`]) hold more, and are checked by [`crate::checker`].

mod checker;
#[cfg(test)]
mod checker_test;
mod history;
mod verdict;

pub use checker::check;
pub use history::{Action, Error, Event, History, Message, Outcome, Position, Queue};
pub use verdict::{Anomaly, Verdict};
