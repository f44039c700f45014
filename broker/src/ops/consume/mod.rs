//! The requests of consumers: receive, pull, ack, change of the invisible duration, dead letters.

pub(crate) mod ack;
pub(crate) mod doubt;
mod give_back;
mod in_flight;
mod invisible;
mod judge;
pub(crate) mod pull;
pub(crate) mod receive;
mod receive_fifo;
