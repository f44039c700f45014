//! The released module paths and names. Only re-exports, conversions and forwarders are here,
//! and the rest of the crate does not use them.

pub mod command;
pub mod data_dir;
pub mod delivery;
pub mod directory;
pub mod fault;
pub mod filter;
pub mod grpc;
pub mod inspect;
pub mod kv;
pub mod leadership;
pub mod metrics;
pub mod ops;
pub mod pages;
pub mod registration;
pub mod restore;
pub mod server;
pub mod sessions;
pub mod state;
pub mod tasks;

pub use crate::service_compat::{config, error};
