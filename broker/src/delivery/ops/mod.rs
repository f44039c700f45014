//! The leader's operations for consumers.

pub(crate) mod ack;
pub(crate) mod ack_merger;
pub(crate) mod assemble;
mod classic_pop;
pub(crate) mod classic_pull;
pub(crate) mod cutoffs;
mod in_flight;
mod invisible;
pub(crate) mod pull;
pub(crate) mod pull_output;
mod pull_scan;
mod pull_source;
pub(crate) mod receipts;
pub(crate) mod receive;
mod receive_fifo;
pub(crate) mod request;
mod requeue;
pub(crate) mod reservations;
pub(crate) mod unconfirmed;
mod unsent;
mod view;
