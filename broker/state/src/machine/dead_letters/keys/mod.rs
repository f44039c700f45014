//! Records in the store.

pub(crate) mod copy;
pub mod dead_letter;
pub(crate) mod exclusive;
pub mod redrive;
pub(crate) mod resent;
