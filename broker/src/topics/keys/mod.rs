//! The store's records of topics and consume queues.

pub(crate) mod consume_queue;
pub(crate) mod metadata;
pub(crate) mod queue_config;
pub(crate) mod queue_head;
pub(crate) mod subscription;
pub(crate) mod topic;
