//! Receive calls: finds messages, proposes the pop, and reads the response.

mod classic_pop;
pub mod durations;
mod filter;
pub(crate) mod filter_state;
mod offloaded;
pub(crate) mod pace;
mod position;
pub mod receive;
mod receive_fifo;
pub(crate) mod receive_lite;
pub mod reservations;
mod separation;
