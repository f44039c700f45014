//! Metadata that narrows an admin call.

use tonic::metadata::{MetadataMap, MetadataValue};

use crate::ConsumerGroup;

const CLUSTER: &str = "x-raftmq-cluster-bin";
const GROUP: &str = "x-raftmq-group-bin";

/// The scope of an admin call; unrestricted by default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scope {
    /// Only the brokers of this cluster take part.
    pub cluster: Option<String>,
    /// `ListGroups` may leave out every other consumer group.
    pub group: Option<ConsumerGroup>,
}

impl Scope {
    /// The scope of a request.
    pub fn read(metadata: &MetadataMap) -> Self {
        // An unreadable name matches no cluster; it must not widen the call to all of them.
        let text = |key| {
            let bytes = metadata.get_bin(key)?.to_bytes().unwrap_or_default();
            Some(String::from_utf8_lossy(&bytes).into_owned())
        };
        Self { cluster: text(CLUSTER), group: text(GROUP).and_then(|name| name.parse().ok()) }
    }

    /// Adds this scope to a request.
    pub fn write(&self, metadata: &mut MetadataMap) {
        let group = self.group.as_ref().map(ConsumerGroup::as_str);
        for (key, value) in [(CLUSTER, self.cluster.as_deref()), (GROUP, group)] {
            if let Some(value) = value {
                metadata.insert_bin(key, MetadataValue::from_bytes(value.as_bytes()));
            }
        }
    }
}
