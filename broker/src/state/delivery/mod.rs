//! The replicated delivery state: each consumer group's progress and unacknowledged messages.

mod ack;
mod blocks;
mod change_invisible;
mod clients;
mod commit_offset;
mod dead_letter;
mod dead_letter_expired;
mod exclusive;
mod give_back;
mod in_flight;
mod in_flight_view;
mod offsets;
mod pop;
mod pop_fifo;
mod redrive;
mod release;
mod renew;
mod reset_offsets;
#[cfg(test)]
mod shared_records_test;
mod subscriptions;

pub(super) use blocks::Block;
pub(super) use in_flight::Record;
pub use in_flight_view::InFlightAt;
pub use offsets::{Backlog, Consumption};
pub(super) use subscriptions::{Subscription, Subscriptions};
