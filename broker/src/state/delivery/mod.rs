//! The replicated delivery state: each consumer group's progress and unacknowledged messages.

mod ack;
pub(crate) mod blocks;
mod change_invisible;
mod clients;
pub(crate) mod in_flight;
pub(crate) mod in_flight_view;
mod pop;
mod pop_fifo;
mod release;
mod renew;
pub(crate) mod requeue;
#[cfg(test)]
mod shared_records_test;
pub(crate) mod subscriptions;
