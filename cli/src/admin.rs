//! `mqadmin`: topics, consumer groups, connections and leaders.
//!
//! Names and flags are RocketMQ's; the calls go over `raftmq.admin.v1` to any access point.

mod backup;
mod brokers;
mod command;
mod command_line;
mod consumers;
mod dispatch;
mod invocation;
mod local_cluster;
mod messages;
mod metadata;
mod migration;
mod names;
mod operation;
mod profiles;
mod replication;
mod security;
mod server_command;
mod session;
mod specs;
mod standby;
mod tier;
mod topics;
mod ui;

pub use invocation::main;
