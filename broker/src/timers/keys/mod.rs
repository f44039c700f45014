//! The store's records of delayed messages.

pub(crate) mod recalled;
pub(crate) mod timer;
pub(crate) mod timer_counts;
