//! Queries of the state, which may span features.

mod catalog;
pub(crate) mod copies;
mod dead_letters;
mod deletion;
pub mod delivery;
pub mod in_flight;
pub(crate) mod lite;
mod messages;
pub mod offsets;
pub(crate) mod placement;
mod repeated_timers;
mod repeats;
pub mod retention;
mod rollouts;
mod tickets;
mod tier;
pub mod timers;
mod trace;
pub mod transactions;
mod unread;
