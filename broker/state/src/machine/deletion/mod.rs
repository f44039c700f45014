//! Commands that delete a topic, a queue or a consumer group from all features.

mod close_queues;
mod group;
mod missed;
#[cfg(test)]
mod missed_test;
pub(crate) mod remove;
mod retire;
mod topic;
