//! The released module paths and names. Nothing is defined here, and the crate does not import
//! from here.

pub(crate) mod command;
pub(crate) mod data_dir;
pub(crate) mod delivery;
pub(crate) mod directory;
pub(crate) mod error;
pub(crate) mod fault;
pub mod filter;
pub(crate) mod grpc;
pub(crate) mod inspect;
pub(crate) mod kv;
pub(crate) mod leadership;
mod methods;
pub(crate) mod metrics;
pub(crate) mod ops;
pub(crate) mod pages;
pub(crate) mod registration;
pub(crate) mod restore;
pub(crate) mod server;
pub mod sessions;
pub(crate) mod state;
pub(crate) mod tasks;
