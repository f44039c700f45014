//! The two suites that count a broker's steps, alone and beside thousands of other tenants. See
//! `docs/decisions/0057-costs-are-counted.md`.
//!
//! Every layer must be instrumented, and the servers of the other tests must not. So this crate
//! compiles the sources of the broker's three crates again, and `.ci/rustc` instruments it.

// Their unit tests run in their own crates.
#![cfg(not(test))]
#![allow(
    dead_code,
    unused_imports,
    unreachable_pub,
    reason = "the suites use a part of the broker"
)]

mod commands;
mod services;
mod tenant;

#[path = "../../service/src/api/mod.rs"]
mod api;
#[path = "../../state/src/machine/mod.rs"]
mod machine;
#[path = "../../service/src/monitoring/mod.rs"]
mod monitoring;
#[path = "../../src/node/mod.rs"]
mod node;
#[path = "../../service/src/offline/mod.rs"]
mod offline;
#[path = "../../service/src/operations/mod.rs"]
mod operations;
#[path = "../../service/src/replica/mod.rs"]
mod replica;
#[path = "../../service/src/settings/mod.rs"]
mod settings;
#[path = "../../state/src/store/mod.rs"]
mod store;
#[path = "../../service/src/tier/mod.rs"]
mod tier;

pub use commands::command_faults;
pub use services::service_faults;
