//! Consumer groups and their settings.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod state;
