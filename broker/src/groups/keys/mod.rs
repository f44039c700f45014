//! The store's records of consumer groups.

pub(crate) mod group;
pub(crate) mod metadata;
