//! Records in the store.

pub(crate) mod recalled;
pub(crate) mod timer;
pub(crate) mod timer_counts;
