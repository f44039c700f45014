//! Changing a topic's queues, and removing the topic from this broker group without loss.

mod put;
mod remove;
mod traffic;

pub(super) use traffic::ClassicTraffic;
