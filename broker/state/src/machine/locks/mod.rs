//! The queue locks of orderly consumers.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod state;

pub(crate) use commands::QueueLocks;
