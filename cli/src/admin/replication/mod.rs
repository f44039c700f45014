//! Commands for a broker group's Raft membership, leader and replicas.

pub(super) mod balance;
mod catch_up;
pub(super) mod members;
pub(super) mod raft_status;
pub(super) mod replicas;
pub(super) mod snapshot;
