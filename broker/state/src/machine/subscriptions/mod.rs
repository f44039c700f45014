//! Each consumer group's progress and unacknowledged messages.
//!
//! `state` holds progress and budgets, `in_flight` the records of one subscription, and
//! `blocks` their order within message groups. Most other files apply one command each.

pub(crate) mod absences;
mod ack;
pub(crate) mod blocks;
mod change_invisible;
pub(crate) mod clients;
pub(crate) mod commands;
mod confirm;
mod in_flight;
pub mod keys;
mod lookup;
mod release;
mod renew;
pub(crate) mod requeue;
#[cfg(test)]
mod shared_records_test;
pub(crate) mod state;
mod trace;

pub(crate) use commands::{
    Ack, ChangeInvisible, ConfirmDeliveries, Handle, Release, Renew, Requeue,
};
pub use in_flight::DuePosition;
pub(crate) use in_flight::Record;
pub(crate) use keys::in_flight::{Delivery, InFlightKey, Order};
pub(crate) use keys::reset::Reset;
pub(crate) use state::Subscriptions;

use crate::{machine::base::Core, machine::catalog::Catalog};

/// The parts of the state that these commands use.
pub(crate) struct InFlightApplier<'a> {
    pub(super) core: &'a mut Core,
    pub(super) catalog: &'a Catalog,
    pub(super) subscriptions: &'a mut Subscriptions,
}
