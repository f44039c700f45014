//! Delivery: receive, pull, acknowledgement and invisible durations.

pub(crate) mod commands;
pub(crate) mod filter;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod plan;
pub(crate) mod polls;
pub(crate) mod replica_reads;
pub(crate) mod state;
pub(crate) mod tasks;

pub use crate::compat::delivery::*;
