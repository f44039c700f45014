//! Records in the store.

pub(crate) mod recalled;
pub mod timer;
pub(crate) mod timer_counts;
