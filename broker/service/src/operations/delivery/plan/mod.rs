//! Chooses the messages of a pop.

pub(crate) mod fifo;
pub(crate) mod lite;
#[cfg(test)]
mod many_queues_test;
pub(crate) mod message_groups;
pub(crate) mod misses;
#[cfg(test)]
mod priority_test;
mod queue_view;
pub(crate) mod redeliveries;
#[cfg(test)]
mod redeliveries_test;
pub(crate) mod skipped;
pub(crate) mod survivals;
pub(crate) mod suspects;
pub(crate) mod unordered;

pub(crate) use queue_view::QueueView;
