//! Wakes the tasks and requests that wait for a change of the state.

pub mod alarm;
pub mod dispatch;
pub mod long_poll;
pub mod pull_waiters;
pub mod receive_waiters;
pub(crate) mod subscribers;
