//! The requests of consumers: receive, pull, ack, change of the invisible duration, dead letters.

mod ack;
mod dead_letter;
mod doubt;
mod give_back;
mod in_flight;
mod invisible;
mod judge;
mod pull;
mod receive;
mod receive_fifo;
mod restored;

pub use ack::Acknowledged;
pub(super) use doubt::Doubts;
pub use pull::{Misplaced, Pull, Pulled, pulling_time};
pub use receive::{Delivered, Delivery, Poll, Taking, invisible_duration, polling_time};
pub(super) use restored::{Protocol, Resumed};
