//! The gRPC server of an access point.

pub use super::services::Services;
