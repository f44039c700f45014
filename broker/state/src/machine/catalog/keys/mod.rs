//! Records in the store.

pub(crate) mod group;
pub(crate) mod group_metadata;
pub(crate) mod lite;
pub(crate) mod live_setting;
pub(crate) mod missed_deletion;
pub(crate) mod options;
pub(crate) mod queue_config;
pub(crate) mod queue_head;
pub(crate) mod quota;
pub(crate) mod setting;
pub(crate) mod tombstone;
pub(crate) mod topic;
pub(crate) mod topic_metadata;
pub(crate) mod wide_tickets;
