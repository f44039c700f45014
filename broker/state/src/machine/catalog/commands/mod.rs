//! The commands that change the catalog.

pub(crate) mod attributes;
pub(crate) mod deletions;
pub(crate) mod groups;
pub(crate) mod options;
pub(crate) mod quotas;
pub(crate) mod retention;
pub(crate) mod settings;
pub(crate) mod spec;
pub(crate) mod topics;
