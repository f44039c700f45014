//! Lite topics, their subscriptions, and the attributes of topics and consumer groups.
//!
//! A lite topic is a queue of its parent with an id from [`proto::lite::FIRST_QUEUE`] on. The queue
//! is one message group, so FIFO delivery keeps its order.

pub(crate) mod commands;
#[cfg(test)]
mod commands_test;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod state;
pub(crate) mod tasks;
