//! The settings of topics and consumer groups that only classic clients and tools use.

pub(crate) mod commands;
mod keys;
mod ops;
pub(crate) mod state;
