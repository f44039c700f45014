//! Records in the store.

pub(crate) mod half;
pub(crate) mod resolution;
