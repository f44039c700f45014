//! Metrics and message rates.

mod active_groups;
mod address_probes;
pub mod backup;
pub(crate) mod classic_clients;
pub(crate) mod detail;
mod differences;
mod evictions;
pub(crate) mod gauges;
pub(crate) mod guards;
pub mod label;
mod latency;
mod name_servers;
mod named_family;
mod peers;
mod placement;
pub mod rates;
pub(crate) mod registry;
mod rocketmq;
pub(crate) mod standby;
pub(crate) mod tier;
mod users;

pub(crate) use evictions::EvictionCause;
pub(crate) use label::{REMOTING, Rpc};
pub(crate) use rates::Tally;
pub use registry::{Metrics, Sample};
