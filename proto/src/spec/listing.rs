//! Joins the listings of the parts into topics and consumer groups.

use std::collections::BTreeMap;

use super::{group::StoredGroup, topic::StoredTopic};
use crate::admin::{LimitedKind, Quota, SpecListing, SpecParts};

/// The topics and consumer groups of a listing, by name.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    pub topics: BTreeMap<String, StoredTopic>,
    pub groups: BTreeMap<String, StoredGroup>,
    /// See [`SpecListing`] for the rest.
    pub feature_level: u32,
    pub stamp: Option<u64>,
    pub groups_stamp: Option<u64>,
    pub quotas: Vec<Quota>,
    pub tombstones: BTreeMap<(LimitedKind, String), u64>,
    pub first_reads: BTreeMap<String, u64>,
}

impl Catalog {
    /// The time of the last deletion of a topic or consumer group.
    pub fn deleted_at(&self, kind: LimitedKind, name: &str) -> Option<u64> {
        self.tombstones.get(&(kind, name.to_owned())).copied()
    }

    /// Takes the newer parts of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (name, topic) in &other.topics {
            self.topics.entry(name.clone()).or_default().merge(topic);
        }
        for (name, group) in &other.groups {
            self.groups.entry(name.clone()).or_insert_with(|| group.clone()).merge(group);
        }
    }
}

impl From<SpecListing> for Catalog {
    /// Parts of a topic or consumer group that is not listed itself are dropped.
    fn from(mut listing: SpecListing) -> Self {
        let mut topics = BTreeMap::new();
        for info in listing.topics {
            let mut topic = StoredTopic { info, ..StoredTopic::default() };
            topic.other_hosts = listing.other_hosts.remove(topic.name());
            topics.insert(topic.name().to_owned(), topic);
        }
        for queues in listing.queues {
            if let Some(topic) = topics.get_mut(&queues.topic) {
                topic.queues.insert(queues.broker_name.clone(), queues);
            }
        }
        let mut groups = BTreeMap::new();
        for config in listing.groups {
            let defaults = StoredGroup::new(&config.group);
            groups.insert(config.group.clone(), StoredGroup { config, ..defaults });
        }
        for options in listing.options {
            if let Some(group) = groups.get_mut(&options.group) {
                group.options = options;
            }
        }
        for attributes in listing.attributes {
            let name = &attributes.name;
            match (attributes.kind(), topics.get_mut(name), groups.get_mut(name)) {
                (LimitedKind::Topic, Some(topic), _) => topic.attributes = Some(attributes),
                (LimitedKind::Group, _, Some(group)) => group.attributes = attributes,
                _ => {}
            }
        }

        let mut tombstones = BTreeMap::new();
        for tombstone in listing.tombstones {
            tombstones.insert((tombstone.kind(), tombstone.name), tombstone.version);
        }

        Self {
            topics,
            groups,
            feature_level: listing.feature_level,
            stamp: listing.stamp,
            groups_stamp: listing.groups_stamp,
            quotas: listing.quotas,
            tombstones,
            first_reads: listing.first_reads.into_iter().collect(),
        }
    }
}

impl SpecParts {
    /// Whether there is nothing to store.
    pub fn is_empty(&self) -> bool {
        self.route.is_none()
            && self.retention.is_none()
            && self.config.is_none()
            && self.switch.is_none()
            && self.options.is_none()
            && self.attributes.is_none()
    }
}
