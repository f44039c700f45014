//! The store's records of resets and restore points.

pub(crate) mod reset;
pub(crate) mod restore_point;
