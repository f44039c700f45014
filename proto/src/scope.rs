//! The parameters that narrow an admin call. They travel as metadata, because any call can have them.

use tonic::metadata::{MetadataMap, MetadataValue};

use crate::{BrokerName, ConsumerGroup, Topic};

const CLUSTER: &str = "x-raftmq-cluster-bin";
const GROUP: &str = "x-raftmq-group-bin";
const TOPIC: &str = "x-raftmq-topic-bin";
const BROKER: &str = "x-raftmq-broker-bin";
const SUBSCRIBER: &str = "x-raftmq-subscriber-bin";

/// The scope of an admin call; unrestricted by default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scope {
    /// Only the brokers of this cluster take part.
    pub cluster: Option<String>,
    /// `ListGroups` may leave out every other consumer group.
    pub group: Option<ConsumerGroup>,
    /// `ListTopics` may leave out every other topic, and `QueryRoute` creates no topic on use.
    pub topic: Option<Topic>,
    /// `ListLiteTopics` asks only this broker group.
    pub broker: Option<BrokerName>,
    /// `ListLiteTopics` lists the subscriptions of this client, or if it is empty those of the whole
    /// consumer group, and its `total` counts them. A lite topic that does not exist yet has only a
    /// name and subscribers.
    pub subscriber: Option<String>,
}

impl Scope {
    /// The scope of a request.
    pub fn read(metadata: &MetadataMap) -> Self {
        // An unreadable name matches no cluster; it must not widen the call to all of them.
        let text = |key| {
            let bytes = metadata.get_bin(key)?.to_bytes().unwrap_or_default();
            Some(String::from_utf8_lossy(&bytes).into_owned())
        };
        Self {
            cluster: text(CLUSTER),
            group: text(GROUP).and_then(|name| name.parse().ok()),
            topic: text(TOPIC).and_then(|name| name.parse().ok()),
            broker: text(BROKER).and_then(|name| name.parse().ok()),
            subscriber: text(SUBSCRIBER),
        }
    }

    /// Adds this scope to a request.
    pub fn write(&self, metadata: &mut MetadataMap) {
        let group = self.group.as_ref().map(ConsumerGroup::as_str);
        let broker = self.broker.as_ref().map(BrokerName::as_str);
        for (key, value) in [
            (CLUSTER, self.cluster.as_deref()),
            (GROUP, group),
            (TOPIC, self.topic.as_ref().map(Topic::as_str)),
            (BROKER, broker),
            (SUBSCRIBER, self.subscriber.as_deref()),
        ] {
            if let Some(value) = value {
                metadata.insert_bin(key, MetadataValue::from_bytes(value.as_bytes()));
            }
        }
    }
}
