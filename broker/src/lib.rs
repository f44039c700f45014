//! One replica of a broker group: RocketMQ's semantics over a replicated log.
//!
//! [`server::Server`] starts and stops a broker. The public modules are re-exports. The code is in
//! layers, each of which uses only those before it, as `docs/architecture.md` describes:
//!
//! | crate | folder | holds |
//! |---|---|---|
//! | `broker-state` | `store` | the key-value store and the data directory |
//! | | `machine` | the state machine: each feature's commands, records and state |
//! | `broker-service` | `monitoring` | metrics |
//! | | `settings` | flags and settings |
//! | | `tier` | the format, cached reads and checks of tiered objects |
//! | | `replica` | role, proposals, reads of the state and the log, errors |
//! | | `operations` | each feature's requests and background tasks |
//! | | `api` | the gRPC, classic and admin adapters, and status codes |
//! | | `offline` | `broker inspect` and `broker restore` |
//! | `broker` | `node` | start-up, backup, registration, HTTP endpoints |
//! | | `compat` | the public paths and names |
//!
//! Invariants:
//! - a request succeeds only after its command is durable on a quorum and applied here;
//! - operations change the state only by proposing, on the leader;
//! - `machine` is deterministic; clocks, bodies and filters stay outside;
//! - every queue, buffer and wait has a bound;
//! - only [`grpc::status`] names a RocketMQ code.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod compat;
mod node;

use broker_service::{
    api, monitoring, offline, operations, replica, service_compat, settings, tier,
};
use broker_state::{machine, state_compat, store};

/// Items that only RaftMQ's own crates use. They are no interface, and change with any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::api::admin::standby::failover_commands;
    pub use crate::node::server::{error::ServerError, start, wait_for_failure};
    pub use crate::node::threads::builder as runtime_builder;
    pub use crate::replica::deletion_limits::has_recorded_limits;
}

pub use compat::{
    command, config, data_dir, delivery, directory, error, fault, filter, grpc, inspect, kv,
    leadership, metrics, ops, pages, registration, restore, server, sessions, state, tasks,
};
pub use error::{Error, ErrorOutcome};
pub use raft::connections;

#[doc(hidden)]
pub use self::ErrorOutcome as Fate;
