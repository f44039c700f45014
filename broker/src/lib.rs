//! RocketMQ semantics over a replicated log: one replica of one broker group.
//!
//! | module | does |
//! |---|---|
//! | [`config`], [`data_dir`] | what an operator chose, and the directory that it is about |
//! | [`server`] | builds everything and wires it, in order; stops it, in order |
//! | [`grpc`] | the edge: translation between the wire and the operations |
//! | [`ops`] | what the broker can do, one file an operation |
//! | [`command`], [`state`], [`kv`] | the middle: what the log may hold, what it adds up to, and where that is kept |
//! | [`delivery`] | the rim: who waits, what is proposed, how much is in progress |
//! | [`sessions`], [`tasks`], [`leadership`] | who is connected, and what only the leader does |
//! | [`registration`], [`directory`] | what NameServers and this node's access point know of it |
//! | `security` | TLS and the node handshake for Raft; users from other broker groups |
//! | [`pages`], [`metrics`] | what operators see |
//! | [`restore`] | a replica from a backup, while nothing runs |
//!
//! What always holds:
//! - nothing is answered as done before it is applied here, and durable on a quorum;
//! - operations run on the leader only, and change state only by proposing;
//! - the middle is deterministic; clocks, bodies and filters are looked at outside of it;
//! - every queue, buffer and wait has a bound;
//! - only [`grpc::status`] names a RocketMQ code.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod api;
mod clients;
mod compat;
pub mod config;
mod dead_letters;
pub mod delivery;
mod engine;
mod groups;
mod lite;
mod node;
mod offsets;
mod queries;
mod quotas;
mod retention;
mod send;
mod settings;
mod timers;
mod topics;
mod transactions;
mod users;

pub use compat::{
    command, data_dir, directory, error, fault, filter, grpc, inspect, kv, leadership, metrics,
    ops, pages, registration, restore, server, sessions, state, tasks,
};
pub use engine::error::{Error, ErrorOutcome};
pub use raft::connections;

#[doc(hidden)]
pub use self::ErrorOutcome as Fate;
