//! Starts and stops a broker.

pub use crate::{node::server::Server, node::server::error::ServerError};
