//! Starts and stops a broker.

pub use crate::server::{Server, error::ServerError};
