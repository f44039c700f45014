//! The leader's operations on transactions.

pub(crate) mod check;
pub(crate) mod end;
mod send;
mod view;
