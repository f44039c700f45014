//! The leader's registry of clients, and its requests to them.

pub(crate) mod activity;
pub(crate) mod announce_period;
mod assignment;
pub(crate) mod channels;
mod classic;
mod classic_groups;
pub(crate) mod classic_registry;
mod locks;
pub(crate) mod registry;
mod release;
