//! Chooses the messages to propose for a receive call. The state machine decides what is granted.

pub(crate) mod fifo;
#[cfg(test)]
mod many_queues_test;
pub(crate) mod message_groups;
#[cfg(test)]
mod priority_test;
pub(crate) mod queue_view;
pub(crate) mod skipped;
pub(crate) mod unordered;
