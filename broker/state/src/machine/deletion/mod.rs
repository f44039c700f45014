//! Commands that delete a topic, a queue or a consumer group from all features.

mod group;
mod lane;
mod put_topic;
pub(crate) mod remove;
mod topic;
