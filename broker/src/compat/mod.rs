//! The released module paths and names. Only re-exports and forwarders are here, and the crate
//! does not import them.

pub mod command;
pub mod config;
pub mod data_dir;
pub(crate) mod delivery;
pub mod directory;
pub mod error;
pub mod fault;
pub mod filter;
pub mod grpc;
pub mod inspect;
pub mod kv;
pub mod leadership;
mod methods;
pub mod metrics;
pub mod ops;
pub mod pages;
pub mod registration;
pub mod restore;
pub mod server;
pub mod sessions;
pub mod state;
pub mod tasks;
