//! Changing a topic's queues, and removing the topic from this broker group without loss.

mod put;
mod remove;
pub(crate) mod traffic;
