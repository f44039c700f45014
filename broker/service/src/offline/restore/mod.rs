//! Creates a replica from a backup or from tiered objects. The `raftmq-backup` crate has the format.

mod command;
mod findings;
mod from_tier;
pub mod job;
pub mod progress;
mod space;
