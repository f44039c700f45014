//! Users and their policies. The state stores them; the gateway evaluates them.

pub(crate) mod commands;
mod keys;
pub(crate) mod ops;
pub(crate) mod state;
pub(crate) mod task;
