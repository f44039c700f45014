//! Sets of topic and consumer group names, to decide what is still in use.

use std::collections::HashSet;

use proto::{ConsumerGroup, Topic};

use super::ClientOps;

#[derive(Debug, Default)]
pub struct Names {
    topics: HashSet<Topic>,
    groups: HashSet<ConsumerGroup>,
}

impl Names {
    pub(crate) fn has_topic(&self, topic: &Topic) -> bool {
        self.topics.contains(topic)
    }

    pub fn has_group(&self, group: &ConsumerGroup) -> bool {
        self.groups.contains(group)
    }

    pub(crate) fn into_groups(self) -> HashSet<ConsumerGroup> {
        self.groups
    }

    pub(crate) fn has_both(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        self.has_group(group) && self.has_topic(topic)
    }
}

impl ClientOps {
    /// The consumer groups of the connected consumers, and the topics that they subscribe to.
    pub(crate) fn consumer_names(&self) -> Names {
        let mut names = Names::default();
        for (group, topic) in self.current_filters.subscriptions() {
            names.groups.insert(group);
            names.topics.insert(topic);
        }
        for (_, client) in self.registry().iter() {
            if let Some(group) = &client.group {
                names.groups.insert(group.clone());
                names.topics.extend(client.topics.keys().cloned());
            }
        }
        for (_, client) in self.classic.find(|_| true) {
            for consumer in &client.consumers {
                names.groups.extend(consumer.group.parse());
                let topics = consumer.subscriptions.iter();
                names
                    .topics
                    .extend(topics.filter_map(|subscription| subscription.topic.parse().ok()));
            }
        }
        names
    }

    /// The topics and consumer groups of the state, and those of the connected consumers.
    pub(crate) fn names_in_use(&self) -> Names {
        let mut names = self.consumer_names();
        names.topics.extend(self.view.topic_names());
        names.groups.extend(self.view.group_names());
        names
    }

    /// Forgets what this leader knows about other topics and consumer groups.
    pub fn retain(&self, names: &Names) {
        self.activity.retain(names);
        self.classic_traffic.retain(names);
        self.registry().retain_conflicts(names);
    }
}
