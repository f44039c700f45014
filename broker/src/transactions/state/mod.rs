//! Applies the commands of transactions, and answers queries about them.

pub(crate) mod append;
mod check;
mod end;
mod expire;
pub(crate) mod transactions;
pub(crate) mod view;
