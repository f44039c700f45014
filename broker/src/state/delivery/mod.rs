//! The replicated delivery state: each consumer group's progress and unacknowledged messages.

mod ack;
pub(crate) mod blocks;
mod change_invisible;
mod clients;
mod dead_letter;
mod dead_letter_expired;
mod exclusive;
pub(crate) mod in_flight;
pub(crate) mod in_flight_view;
mod pop;
mod pop_fifo;
mod redrive;
mod release;
mod renew;
mod requeue;
#[cfg(test)]
mod shared_records_test;
pub(crate) mod subscriptions;
