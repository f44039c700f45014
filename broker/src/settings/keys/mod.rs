//! The store's records of settings.

pub(crate) mod live_setting;
pub(crate) mod setting;
