//! Continuous backup and restore. The `raftmq-backup` crate has the format and the uploader.

pub(crate) mod command;
pub(crate) mod findings;
mod from_tier;
pub(crate) mod history;
mod progress;
pub(crate) mod restore;
pub(crate) mod space;
pub(crate) mod startup;
pub(crate) mod task;
