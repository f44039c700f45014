//! Commands for consumer groups, their offsets and their clients.

pub(super) mod backoff;
pub(super) mod clone_offsets;
pub(super) mod connections;
pub(super) mod consumer_group;
pub(super) mod consumer_status;
pub(super) mod dead_letters;
pub(super) mod forget_topic;
pub(super) mod group_options;
pub(super) mod handovers;
mod held_back;
pub(super) mod in_flight;
pub(crate) mod lanes;
mod obstacles;
pub(super) mod offsets;
pub(super) mod progress;
mod retries;
pub(super) mod rollouts;
