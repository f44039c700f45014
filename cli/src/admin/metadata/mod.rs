//! Commands that export and import topics, consumer groups and settings.

pub(super) mod export;
mod file;
pub(super) mod import_metadata;
mod own_metadata;
mod rocketmq_metadata;
