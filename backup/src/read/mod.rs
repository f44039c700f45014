//! Reads backups, without a broker.

pub(crate) mod backup;
pub(crate) mod catalog;
mod chunks;
pub(crate) mod download;
pub(crate) mod verify;
