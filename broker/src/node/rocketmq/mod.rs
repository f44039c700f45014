//! Registers this node with RocketMQ's NameServers (`rocketmq.namesrv`), so that their clients see
//! one more broker. See docs/decisions/0024-joining-a-rocketmq-cluster.md.

pub(crate) mod holds;
pub(crate) mod old_brokers;
pub(crate) mod registrar;
pub(crate) mod topics;

pub(super) use registrar::{check_broker_name, register};
