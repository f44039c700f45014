//! The leader's operations on topics.

pub(crate) mod admin;
mod find;
mod put;
mod remove;
pub(crate) mod traffic;
mod view;
