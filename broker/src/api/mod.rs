//! Adapters between the wire and the features' operations.

pub(crate) mod adapter;
pub(crate) mod admin;
mod classic;
mod classic_sends;
pub(crate) mod grpc;
mod handover;
mod local_pull;
mod replica_reads;
pub(crate) mod status;
mod succession;
