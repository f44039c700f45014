//! One replica of a broker group: RocketMQ's semantics over a replicated log.
//!
//! [`Server`] starts and stops a broker. The code is in layers, each of which uses only those before
//! it, as `docs/architecture.md` describes:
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
//!
//! Invariants:
//! - a request succeeds only after its command is durable on a quorum and applied here;
//! - operations change the state only by proposing, on the leader;
//! - `machine` is deterministic; clocks, bodies and filters stay outside;
//! - every queue, buffer and wait has a bound;
//! - only `api::status` names a RocketMQ code.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod node;

use broker_service::{api, monitoring, offline, operations, replica, settings, tier};
use broker_state::{machine, store};

pub use node::leadership::follow_leadership;
pub use node::registration::Registration;
pub use node::server::{Server, error::ServerError};
pub use node::threads::runtime_builder;
