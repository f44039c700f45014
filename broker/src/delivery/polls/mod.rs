//! Long polls and pulls that wait for messages.

pub(crate) mod current_filters;
pub(crate) mod long_poll;
pub(crate) mod pull_waiters;
pub(crate) mod receive_waiters;
