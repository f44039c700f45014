//! The released types and methods of this crate. Only conversions and forwarders are here, and the
//! other layers do not use them.

pub mod broker;
pub mod config;
pub mod error;
mod methods;
