//! Stores the messages of gRPC and classic producers.

pub(crate) mod append;
pub(crate) mod classic;
mod classic_properties;
mod grpc;
pub(crate) mod injected_bugs;
pub(crate) mod key_index;
mod plain;
