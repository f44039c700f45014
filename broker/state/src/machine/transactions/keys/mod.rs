//! Records in the store.

pub mod half;
pub mod resolution;
