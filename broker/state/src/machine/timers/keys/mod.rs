//! Records in the store.

pub mod recalled;
pub mod timer;
pub mod timer_counts;
