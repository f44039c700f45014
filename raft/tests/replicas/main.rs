//! Replicas of one group in one process, over real sockets and files.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod bootstrap;
mod frames;
mod gaps;
mod membership;
mod overload;
mod reads;
mod releases;
mod snapshots;
mod stalls;
mod support;
mod three_nodes;
