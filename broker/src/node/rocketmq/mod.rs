//! Registers this node with RocketMQ's NameServers (`rocketmq.namesrv`), so that their clients see
//! one more broker. See docs/decisions/0024-joining-a-rocketmq-cluster.md.

mod holds;
mod old_brokers;
mod registrar;
pub(super) mod seen_brokers;
mod topics;

pub(super) use registrar::{check_broker_name, register};
