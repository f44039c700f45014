//! Acknowledges, extends and releases deliveries.

mod ack;
pub(crate) mod ack_merger;
pub(crate) mod attempts;
pub(crate) mod cutoffs;
mod invisible;
mod list;
pub(crate) mod receipts;
mod requeue;
mod trace;
pub mod unconfirmed;
pub(crate) mod unsent;
