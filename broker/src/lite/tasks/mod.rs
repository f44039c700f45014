//! The leader's tasks that expire lite topics and their subscribers.

pub(crate) mod clients;
pub(crate) mod retention;
