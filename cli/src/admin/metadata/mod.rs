//! Commands that export and import topics, consumer groups and settings.

pub(super) mod deletion;
pub(super) mod export;
pub(super) mod file;
pub(super) mod import_metadata;
pub(super) mod import_plan;
mod own_metadata;
pub(super) mod rocketmq_metadata;
pub(super) mod steps;
