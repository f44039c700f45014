//! The broker's metrics, under RaftMQ's names and RocketMQ's.

mod collect;
pub(crate) mod evictions;
pub(crate) mod gauges;
pub(crate) mod label;
pub(crate) mod rates;
pub(crate) mod registry;
mod rocketmq;
