//! The gRPC adapter: turns calls into operations of the [`crate::Gateway`], and their results into
//! responses.

mod messaging;
mod produce;
pub mod server;
