//! Sends: admission, deduplication, and appending messages to a queue.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod state;
