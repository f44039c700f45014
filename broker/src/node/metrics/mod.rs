//! The broker's metrics, under RaftMQ's names and RocketMQ's.

pub(crate) mod backup;
pub(crate) mod classic_clients;
mod collect;
pub(crate) mod evictions;
pub(crate) mod gauges;
pub(crate) mod label;
mod latency;
mod name_servers;
mod peers;
pub(crate) mod rates;
pub(crate) mod registry;
mod rocketmq;
