//! The store's records that belong to no feature.

pub(crate) mod frontier;
#[cfg(test)]
mod golden_test;
pub(crate) mod level;
pub(crate) mod membership;
pub(crate) mod next_ids;
pub(crate) mod purge;
