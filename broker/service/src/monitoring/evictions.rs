//! Counters of the messages that were deleted before they expired.

use prometheus_client::{encoding::EncodeLabelSet, metrics::counter::Counter, registry::Registry};
use proto::{ConsumerGroup, Topic};

use super::label::Name;
use super::named_family::{Keep, Named, NamedFamily};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EvictionCause {
    /// A majority of the disks is above `log.disk_high`.
    Disk,
    /// The log or the topic is above its size limit.
    Size,
    /// The retention time is over. That is an eviction only for messages that are unread.
    Time,
}

impl EvictionCause {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            EvictionCause::Disk => "disk",
            EvictionCause::Size => "size",
            EvictionCause::Time => "time",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TopicLabels {
    topic: Name<Topic>,
    cause: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabels {
    consumer_group: Name<ConsumerGroup>,
    topic: Name<Topic>,
    cause: &'static str,
}

impl Named for TopicLabels {
    fn names(&self) -> (&Topic, Option<&ConsumerGroup>) {
        (&self.topic.0, None)
    }
}

impl Named for GroupLabels {
    fn names(&self) -> (&Topic, Option<&ConsumerGroup>) {
        (&self.topic.0, Some(&self.consumer_group.0))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Evictions {
    all: NamedFamily<TopicLabels, Counter>,
    unread: NamedFamily<GroupLabels, Counter>,
}

impl Evictions {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let this = Evictions::default();
        let help = "Messages deleted before they expired";
        registry.register("evicted_messages", help, this.all.clone());
        let help = "Messages deleted before a consumer group had consumed them";
        registry.register("evicted_unread_messages", help, this.unread.clone());
        this
    }

    pub(crate) fn retain(&self, keep: &mut Keep<'_>) {
        self.all.retain(keep);
        self.unread.retain(keep);
    }

    pub(crate) fn evicted(&self, topic: &Topic, cause: EvictionCause, messages: u64) {
        let labels = TopicLabels { topic: Name(topic.clone()), cause: cause.as_str() };
        self.all.get_or_create(&labels).inc_by(messages);
    }

    pub(crate) fn evicted_unread(
        &self,
        group: ConsumerGroup,
        topic: &Topic,
        cause: EvictionCause,
        messages: u64,
    ) {
        let consumer_group = Name(group);
        let topic = Name(topic.clone());
        let labels = GroupLabels { consumer_group, topic, cause: cause.as_str() };
        self.unread.get_or_create(&labels).inc_by(messages);
    }
}
