//! Continuous backup, and a restore at start-up. The `raftmq-backup` crate has the format and the
//! uploader.

pub(crate) mod history;
pub(crate) mod startup;
pub(crate) mod task;
