//! The store's records of transactions.

pub(crate) mod half;
pub(crate) mod resolution;
