//! The records that describe the state as a whole.

pub(crate) mod frontier;
pub mod level;
pub(crate) mod membership;
pub(crate) mod next_ids;
pub(crate) mod purge;
