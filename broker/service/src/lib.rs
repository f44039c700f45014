//! RocketMQ's semantics on a running replica: its settings, operations and adapters.

#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![allow(
    missing_debug_implementations,
    reason = "the parts of a running replica are never printed"
)]
#![allow(rustdoc::private_intra_doc_links, reason = "its readers are maintainers")]

pub mod api;
pub mod monitoring;
pub mod offline;
pub mod operations;
pub mod replica;
pub mod settings;
pub mod tier;

use broker_state::{machine, store};
