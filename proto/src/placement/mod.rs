//! The placement of message groups and deduplication keys. No I/O.
//!
//! Both are 64-bit hashes here, and are called keys. A topic starts with the placement that every
//! release computes: the hash modulo the number of writable queues. A change of those queues cuts
//! the keys into ranges (`ranges`), and gives as few of them as possible a new queue (`table`). Each
//! broker group remembers the ranges that it had, and where in its queues each placement began
//! (`history`). Decision 45 explains how that keeps order and deduplication.

pub(crate) mod dedup;
mod digests;
#[cfg(test)]
mod digests_test;
mod history;
mod ranges;
mod table;
#[cfg(test)]
mod tests;

pub use self::{
    dedup::{DEFAULT_MAX_KEYS, DEFAULT_WINDOW_MS, DedupRule, Identity},
    digests::Digests,
    history::{Arrival, MAX_EPOCHS},
    table::{MAX_QUEUES, writable},
};
