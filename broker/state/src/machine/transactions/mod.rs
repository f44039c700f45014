//! Transactions: half messages, their checks and their outcomes.

mod append;
pub(crate) mod check;
pub(crate) mod commands;
pub(crate) mod end;
mod expire;
mod half_keys;
pub(crate) mod keys;
#[cfg(test)]
mod share_test;
pub(crate) mod state;

pub(crate) use commands::{
    AppendHalf, CheckTransactions, EndTransaction, ExpireTransactions, ParkTransactions, Resolver,
    Verdict,
};
pub(crate) use half_keys::HalfKey;

use crate::{machine::base::Core, machine::catalog::Catalog, machine::queues::Queues};
use state::Transactions;

/// The parts of the state that these commands use.
pub(crate) struct TransactionApplier<'a> {
    pub(super) core: &'a mut Core,
    pub(super) catalog: &'a mut Catalog,
    pub(super) queues: &'a mut Queues,
    pub(super) transactions: &'a mut Transactions,
}
