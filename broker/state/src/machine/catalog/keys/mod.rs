//! Records in the store.

pub mod group;
pub mod group_metadata;
pub(crate) mod lite;
pub mod live_setting;
pub(crate) mod missed_deletion;
pub(crate) mod options;
pub(crate) mod queue_config;
pub mod queue_head;
pub mod quota;
pub mod setting;
pub(crate) mod tombstone;
pub mod topic;
pub mod topic_metadata;
pub(crate) mod wide_tickets;
