//! Records in the store.

pub(crate) mod copy;
pub(crate) mod dead_letter;
pub(crate) mod exclusive;
pub(crate) mod redrive;
pub(crate) mod resent;
