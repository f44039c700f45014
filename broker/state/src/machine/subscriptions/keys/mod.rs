//! Records in the store.

pub(crate) mod handover;
pub mod in_flight;
pub(crate) mod offset_page;
pub(crate) mod progress;
pub(crate) mod reset;
pub(crate) mod subscription;
