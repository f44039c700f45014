//! The process: settings, start-up and shutdown, the data directory, backup, registration, metrics
//! and HTTP endpoints.

pub(crate) mod backup;
mod balance;
pub(crate) mod config;
pub(crate) mod data_dir;
pub(crate) mod directory;
pub(crate) mod disk;
pub(crate) mod endpoints;
mod full_disk;
pub(crate) mod inspect;
pub(crate) mod leadership;
pub(crate) mod metrics;
mod peer_security;
pub(crate) mod registration;
mod rocketmq;
mod route_feed;
mod runtime;
pub(crate) mod server;
mod startup_endpoints;
pub(crate) mod tasks;
