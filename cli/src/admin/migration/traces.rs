//! Keeps message traces flowing. Clients write them to any broker that has the trace topic, so it is
//! not moved: both sides have it.

use anyhow::Result;
use proto::{
    admin::{TopicHost, TopicSpec},
    remoting,
};

use super::{
    raftmq::{NewCluster, Target},
    rocketmq::cluster::OldCluster,
};

pub(super) const TRACE_TOPIC: &str = "RMQ_SYS_TRACE_TOPIC";

/// The trace topic's name here, if only RocketMQ has it.
pub(super) fn missing_topic(old: &OldCluster<'_>, new: &NewCluster<'_>) -> Option<String> {
    let name = remoting::topic(TRACE_TOPIC).ok()?.to_string();
    (!old.hosts(TRACE_TOPIC).is_empty() && new.hosts(&name).is_empty()).then_some(name)
}

pub(super) async fn create_topic(
    old: &OldCluster<'_>,
    new: &NewCluster<'_>,
    target: &Target,
) -> Result<()> {
    let Some(name) = missing_topic(old, new) else { return Ok(()) };
    let mut change = TopicSpec { topic: name, ..Default::default() };
    for broker in target.brokers.keys() {
        let host =
            TopicHost { broker_name: broker.clone(), write_queues: Some(1), ..Default::default() };
        change.hosts.push(host);
    }
    new.update(change).await
}
