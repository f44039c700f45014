//! Read access to this node's state and log.

mod backlogs;
mod catalog;
mod delivery;
pub mod log;
pub(crate) mod offloaded;
mod offsets;
mod pages;
pub mod retention;
mod stamps;
mod timers;
mod topics;
mod traces;
mod transactions;
