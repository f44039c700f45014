//! Commands for topics and their queues.

pub(super) mod allocate;
pub(super) mod dedup;
pub(super) mod delete;
mod dry_run;
pub(super) mod extend;
mod forced_removal;
mod holds;
pub(super) mod lite;
mod local_time;
pub(super) mod lookup;
pub(super) mod queue_counts;
pub(super) mod queue_ranges;
pub(super) mod reassign;
pub(super) mod retention;
pub(super) mod route;
pub(super) mod topic;
pub(super) mod unread;
pub(super) mod write_permission;

pub(super) use proto::topic_attributes as attributes;
