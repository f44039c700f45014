//! Wakes the tasks and requests that wait for a change of the state.

pub(crate) mod alarm;
pub(crate) mod dispatch;
pub(crate) mod long_poll;
pub(crate) mod pull_waiters;
pub(crate) mod receive_waiters;
pub(crate) mod subscribers;
