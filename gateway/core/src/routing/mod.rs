//! The broker group that serves a request, and the routes that clients are given.

pub(crate) mod acks;
pub(crate) mod consumer_groups;
mod dead_letters;
pub(crate) mod endpoints;
pub(crate) mod lite;
pub mod placement;
pub(crate) mod polls;
pub(crate) mod pulls;
pub(crate) mod queue_configs;
pub(crate) mod receive;
pub(crate) mod requests;
pub(crate) mod route;
pub(crate) mod send_head;
mod sends;
pub(crate) mod suspects;
pub mod topic_keys;
pub(crate) mod topics;
