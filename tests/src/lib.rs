//! The harness of the end-to-end tests: real `namesrv` and `broker` processes on loopback, clients
//! that record their operations, and fault injection.
//!
//! A test starts a [`Cluster`], injects faults into its nodes (`kill`, `pause`, `stop`, `restart`,
//! `wipe`), and waits for named conditions with timeouts. Its clients record into one [`Ledger`],
//! which the `jepsen` crate checks.
//!
//! When a test fails it prints the role and the positions of each node and the end of each log, and
//! keeps the data directories.

#![allow(clippy::print_stderr, reason = "a harness reports to the terminal")]

pub mod address;
pub mod binaries;
pub mod browser;
pub mod classic;
pub mod cluster;
pub mod consumer;
pub mod damage;
pub mod eventually;
pub mod faults;
pub mod file_system;
pub mod group;
pub mod http_server;
mod installation;
pub mod ledger;
pub mod library;
pub mod mqadmin;
pub mod nameserver;
pub mod network;
pub mod node;
pub mod object_store;
pub mod official;
pub mod official_load;
pub mod operation;
pub mod port_mapping;
mod ports;
pub mod producer;
pub mod rocketmq;
pub mod scale;
pub mod scratch;
pub mod security;
mod slots;
mod timeouts;
pub mod tls;
pub mod wall_clock;
pub mod written;

// Raw RPC clients and process control, shared with the fault runs.
pub use jepsen::client::{body, outcome, puller, rpc};
pub use jepsen::db::{http, process, status};

pub use cluster::Cluster;
pub use consumer::Consumer;
pub use eventually::{eventually, throughout};
pub use group::BrokerGroup;
pub use ledger::Ledger;
pub use outcome::Failure;
pub use producer::Producer;
pub use scale::scaled;
pub use written::Written;
