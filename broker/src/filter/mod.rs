//! Evaluation of message filters on the leader. `proto::filter` defines their semantics.

pub(crate) mod cache;
pub(crate) mod sieve;

pub use crate::compat::filter::*;
