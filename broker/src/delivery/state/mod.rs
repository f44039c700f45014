//! The replicated delivery state: each consumer group's progress and unacknowledged messages.
//!
//! `subscriptions` holds progress and budgets, `in_flight` the records of one subscription, and
//! `blocks` their order within message groups. The other files apply one command each, or answer
//! queries.

mod ack;
pub(crate) mod blocks;
mod change_invisible;
mod clients;
pub(crate) mod confirm;
mod in_flight;
pub(crate) mod in_flight_view;
mod pop;
mod pop_fifo;
mod release;
mod renew;
pub(crate) mod requeue;
#[cfg(test)]
mod shared_records_test;
pub(crate) mod subscriptions;
pub(crate) mod view;
