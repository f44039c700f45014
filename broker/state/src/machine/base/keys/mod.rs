//! The records that describe the state as a whole.

pub mod frontier;
pub mod level;
pub mod membership;
pub mod next_ids;
pub mod purge;
