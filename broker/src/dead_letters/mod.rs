//! Dead letters and their redrive, and the retries of classic consumers.

pub(crate) mod commands;
pub(crate) mod keys;
mod ops;
mod state;
pub(crate) mod task;
