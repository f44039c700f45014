//! The broker's replicated state: the deterministic state machine, and the store that holds it.

#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![allow(rustdoc::private_intra_doc_links, reason = "its readers are maintainers")]

pub mod machine;
pub mod store;
