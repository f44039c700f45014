//! Routes and cluster information, as RocketMQ's NameServers keep them.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::Frame;
use crate::v2::Permission;

/// The topic whose route shows producers where a send creates a topic.
pub const TEMPLATE_TOPIC: &str = "TBW102";
/// Appended to the cluster name to form the name of the reply topic.
pub const REPLY_SUFFIX: &str = "_REPLY_TOPIC";
/// Appended to our cluster's name in RocketMQ's NameServers. It tells our brokers from RocketMQ's,
/// and keeps Apache's `deleteTopic -c` from reaching both.
pub const CLUSTER_SUFFIX: &str = "-raftmq";
/// Bits of `perm`.
pub const INHERIT: u32 = 1;
pub const WRITE: u32 = 2;
pub const READ: u32 = 4;

const GET_BROKER_CLUSTER_INFO: i32 = 106;

pub fn perm(permission: Permission) -> u32 {
    match permission {
        Permission::ReadWrite => READ | WRITE,
        Permission::Read => READ,
        Permission::Write => WRITE,
        Permission::None | Permission::Unspecified => 0,
    }
}

/// The brokers that a NameServer knows.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClusterInfo {
    broker_addr_table: BTreeMap<String, BrokerData>,
    cluster_addr_table: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct BrokerData {
    broker_addrs: BTreeMap<String, String>,
}

impl ClusterInfo {
    pub fn request() -> Frame {
        Frame::new(GET_BROKER_CLUSTER_INFO)
    }

    /// The address with this broker id; 0 is the master.
    pub fn address(&self, broker: &str, id: u64) -> Option<&str> {
        self.broker_addr_table.get(broker)?.broker_addrs.get(&id.to_string()).map(String::as_str)
    }

    /// The cluster and the name of each broker, sorted.
    pub fn brokers(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.cluster_addr_table.iter().flat_map(|(cluster, names)| {
            names.iter().map(move |name| (cluster.as_str(), name.as_str()))
        });
        all.filter(|(_, name)| self.broker_addr_table.contains_key(*name))
    }

    /// The same without RaftMQ's.
    pub fn rocketmq_brokers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.brokers().filter(|(cluster, _)| !cluster.ends_with(CLUSTER_SUFFIX))
    }
}
