//! Queries of the state, which may span features.

mod catalog;
pub(crate) mod copies;
pub(super) mod dead_letters;
mod deletion;
pub(crate) mod delivery;
pub(crate) mod in_flight;
pub(crate) mod lanes;
pub(crate) mod lite;
mod messages;
pub(crate) mod offsets;
pub(crate) mod placement;
mod repeated_timers;
mod repeats;
pub(crate) mod retention;
mod rollouts;
pub(crate) mod segments;
mod tickets;
mod tier;
pub(crate) mod timers;
mod trace;
pub(crate) mod transactions;
mod unread;
pub(crate) mod waiters;
#[cfg(test)]
mod waiters_test;
