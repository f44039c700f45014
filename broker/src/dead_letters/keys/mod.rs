//! The store's records of dead letters and retries.

pub(crate) mod dead_letter;
pub(crate) mod exclusive;
pub(crate) mod redrive;
pub(crate) mod resent;
pub(crate) mod retry;
