//! The replicated consumer groups.

mod delete;
pub(crate) mod groups;
mod put;
mod view;
