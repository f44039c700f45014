//! The store's records of progress and in-flight messages.

pub(crate) mod in_flight;
pub(crate) mod offset_page;
pub(crate) mod progress;
