//! The deterministic state machine: the result of a broker group's replicated log.
//!
//! `State::apply` takes committed entries and nothing else: no clock, randomness or network.
//! Unordered maps are looked up, never iterated. So replicas that applied the same entries return
//! the same outcomes and have equal digests, whatever the batching and the restarts.
//!
//! All state is in memory, except consume queues, dedup records, sealed message keys and distant
//! timers. The changes of one or more calls of `apply` are written to the store in one batch.

pub(crate) mod apply;
#[cfg(test)]
mod deferred_test;
mod digest;
pub(crate) mod hasher;
pub(crate) mod limits;
#[cfg(test)]
mod limits_test;
mod mark;
mod marks;
mod raise_level;
pub(crate) mod replicated;
#[cfg(test)]
pub(crate) mod script;
