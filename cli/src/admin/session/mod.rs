//! Connections to the cluster, and the selection of its brokers and nodes.

pub(super) mod change;
mod connection;
mod failover;
pub(super) mod leftovers;
pub(super) mod nodes;
pub(super) mod operator;
pub(super) mod resolve;
pub(super) mod retry;
pub(super) mod specs;

pub(super) use connection::Session;
