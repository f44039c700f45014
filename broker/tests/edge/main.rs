//! Tests of one in-process broker, called over gRPC as official clients do.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on says where")]

mod ack;
mod admin;
mod admin_changes;
mod checksums;
mod client;
mod clock;
mod delayed;
mod filters;
mod harness;
mod limits;
mod lost_responses;
mod metrics;
mod namespaces;
mod ordered;
mod pull;
mod receive;
mod registration;
mod restart;
mod retention;
mod send;
mod sessions;
mod start;
mod transaction;
