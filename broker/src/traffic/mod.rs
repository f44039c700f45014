//! Counts of sends and deliveries by hour and day. The leader records them in the log, so that they
//! survive a change of leader.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod samples;
pub(crate) mod state;
pub(crate) mod task;
