//! Filters on the leader. `proto::filter` defines their meaning.

pub(crate) mod cache;
mod evaluate;
pub(crate) mod filter_state;
pub(crate) mod properties;
