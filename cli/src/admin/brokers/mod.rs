//! Commands for the brokers' settings, statistics and quotas.

pub(super) mod broker_config;
pub(super) mod cluster;
pub(super) mod log_level;
mod name_server_lists;
pub(super) mod node_config;
pub(super) mod outputs;
pub(super) mod quotas;
mod replica_builds;
pub(super) mod retire_broker;
pub(super) mod stats;
mod unreached;
