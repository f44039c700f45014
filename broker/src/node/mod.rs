//! The process: start-up and shutdown, backup, registration and HTTP endpoints.

mod advertised;
mod backup;
mod balance;
mod catch_up;
mod differences;
pub(crate) mod directory;
pub(crate) mod endpoints;
mod flush;
mod full_disk;
pub(crate) mod leadership;
mod name_servers;
mod peer_security;
pub(crate) mod registration;
mod registration_service;
mod rocketmq;
mod route_feed;
pub(crate) mod server;
mod standby;
mod startup_endpoints;
mod store_runtime;
pub(crate) mod tasks;
pub(crate) mod threads;
mod tier;
mod time_shift;
mod unready;
