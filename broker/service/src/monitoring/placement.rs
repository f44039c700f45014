//! Metrics of deduplication by key, and of hand-overs.

use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use prometheus_client::{encoding::EncodeLabelSet, registry::Registry};
use proto::{ConsumerGroup, Topic};

use super::label::Name;
use super::named_family::{Keep, Named, NamedFamily};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TopicLabel {
    topic: Name<Topic>,
}

impl Named for TopicLabel {
    fn names(&self) -> (&Topic, Option<&ConsumerGroup>) {
        (&self.topic.0, None)
    }
}

/// Only the leader sets them.
#[derive(Debug, Default)]
pub struct PlacementMetrics {
    repeats: NamedFamily<TopicLabel, Counter>,
    conflicts: NamedFamily<TopicLabel, Counter>,
    pub(crate) keys: Gauge,
    pub(crate) waiting_groups: Gauge,
}

impl PlacementMetrics {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let this = Self::default();
        let help = "Messages that were not stored, because their key was in the topic's window";
        registry.register("dedup_repeats", help, this.repeats.clone());
        let help = "Repeats whose body differs from that of the first message";
        registry.register("dedup_conflicts", help, this.conflicts.clone());
        registry.register("dedup_keys", "Keys in the windows of all topics", this.keys.clone());
        let help = "Ordered consumer groups that wait for a hand-over, counted once for each topic";
        registry.register("handover_waiting_groups", help, this.waiting_groups.clone());
        this
    }

    pub(crate) fn retain(&self, keep: &mut Keep<'_>) {
        self.repeats.retain(keep);
        self.conflicts.retain(keep);
    }

    pub(crate) fn repeated(&self, topic: &Topic, is_conflict: bool) {
        let label = TopicLabel { topic: Name(topic.clone()) };
        self.repeats.get_or_create(&label).inc();
        self.conflicts.get_or_create(&label).inc_by(is_conflict.into());
    }
}
