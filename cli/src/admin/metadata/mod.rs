//! Commands that export and import topics, consumer groups and settings.

pub(super) mod export;
pub(super) mod import_metadata;
mod rocketmq_metadata;
