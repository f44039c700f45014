//! The leader's operations on lite topics.

mod admin;
mod plan;
mod receive;
mod subscribe;
pub(crate) mod subscribers;
