//! RocketMQ's semantics on a running replica: its settings, operations and adapters.
//!
//! This crate is no interface: programs use `broker`, which re-exports the released items. A member
//! of a released type that is `#[doc(hidden)]` outside `service_compat` is for our own crates only.

#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![allow(missing_debug_implementations, reason = "the API check covers the released types")]
#![allow(rustdoc::private_intra_doc_links, reason = "its readers are maintainers")]

pub mod api;
pub mod monitoring;
pub mod offline;
pub mod operations;
pub mod replica;
pub mod service_compat;
pub mod settings;
pub mod tier;

use broker_state::{machine, state_compat, store};
