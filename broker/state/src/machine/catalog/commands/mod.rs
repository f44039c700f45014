//! The commands that change the catalog.

pub mod attributes;
pub(crate) mod deletions;
pub mod groups;
pub(crate) mod options;
pub mod quotas;
pub mod retention;
pub mod settings;
pub(crate) mod spec;
pub mod topics;
