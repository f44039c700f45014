//! Adapters between the wire and the features' operations.

pub mod adapter;
pub mod admin;
mod classic;
mod classic_sends;
mod denials;
pub mod grpc;
mod handover;
mod local_pull;
mod replica_reads;
pub mod status;
mod succession;
