//! Delayed messages: timers in the replicated state that put a stored message into its queue when
//! it is due.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod state;
pub(crate) mod task;
