//! The broker's metrics, under RaftMQ's names and RocketMQ's.

pub(crate) mod backup;
pub(crate) mod classic_clients;
pub(crate) mod cleanup;
mod collect;
pub(crate) mod detail;
pub(crate) mod evictions;
pub(crate) mod gauges;
pub(crate) mod label;
mod latency;
mod name_servers;
mod named_family;
mod peers;
pub(crate) mod rates;
pub(crate) mod registry;
mod rocketmq;
