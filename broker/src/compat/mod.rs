//! The released module paths and names. Nothing is defined here, and the crate does not import
//! from here.

pub mod command;
pub(crate) mod data_dir;
pub(crate) mod delivery;
pub(crate) mod directory;
pub mod error;
pub mod fault;
pub mod filter;
pub mod grpc;
pub(crate) mod inspect;
pub mod kv;
pub(crate) mod leadership;
mod methods;
pub(crate) mod metrics;
pub(crate) mod ops;
pub(crate) mod pages;
pub(crate) mod registration;
pub(crate) mod restore;
pub(crate) mod server;
pub mod sessions;
pub mod state;
pub(crate) mod tasks;
