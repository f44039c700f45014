//! The parts of the remoting protocol that other layers need too. The adapter itself is the crate
//! `gateway-remoting`.

pub(crate) mod client_reset;
mod compression;
mod config;
pub mod latency;

pub(crate) use self::config::LISTENER_KEY;
pub use self::{
    compression::{Compression, decompress, gunzip},
    config::{ADVERTISE_KEY, ROUTE_KEY, RemotingConfig, RemotingRoute, VIP_KEY, address_at},
};
