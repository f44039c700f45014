//! The broker's replicated state: the deterministic state machine, and the store that holds it.
//!
//! This crate is no interface: programs use `broker`, which re-exports the released items. A member
//! of a released type that is `#[doc(hidden)]` outside `state_compat` is for our own crates only.

#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![allow(rustdoc::private_intra_doc_links, reason = "its readers are maintainers")]

pub mod machine;
pub mod state_compat;
pub mod store;
