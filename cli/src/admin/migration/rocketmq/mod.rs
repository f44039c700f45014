//! Admin requests to RocketMQ 4.9 and 5.

pub(super) mod broker;
pub(super) mod client;
pub(super) mod cluster;
pub(super) mod consumers;
pub(super) mod pending;
mod pop;
pub(super) mod pull;
mod system_queues;
