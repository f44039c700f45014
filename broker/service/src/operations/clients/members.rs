//! The members of a consumer group, in both protocols.

use std::collections::BTreeSet;

use proto::v2::ClientType;
use proto::{ClientId, ConsumerGroup, Topic, tag_hash};

use super::classic_registry::process;
use super::{ClientOps, broadcasts};

impl ClientOps {
    pub(crate) fn member_ids(&self, group: &ConsumerGroup) -> BTreeSet<ClientId> {
        let classic = self.classic.consumers(group.as_str());
        let mut ids: BTreeSet<ClientId> =
            classic.iter().filter_map(|client| process(client).parse().ok()).collect();

        ids.extend(self.registry().members(group).map(|(id, _)| id.clone()));
        ids
    }

    /// The member with the hash that a `Reader` has for it.
    pub(crate) fn member_by_hash(&self, group: &ConsumerGroup, hash: u64) -> Option<ClientId> {
        self.member_ids(group).into_iter().find(|id| tag_hash(id.as_str()) == hash)
    }

    /// Whether a connected member subscribes to the topic, and does not broadcast.
    pub(crate) fn has_subscriber(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        let has_classic = self.classic.members(group.as_str()).iter().any(|member| {
            member.subscription(topic.as_str()).is_some() && !broadcasts(member.consumer())
        });

        let registry = self.registry();
        let mut connected = registry.connected_members(group);
        has_classic || connected.any(|(_, client)| client.topics.contains_key(topic))
    }

    /// Whether a member subscribes to the topic, or is a pull consumer, which need not subscribe.
    pub(crate) fn may_read(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        let has_classic = self.classic.members(group.as_str()).iter().any(|member| {
            member.subscription(topic.as_str()).is_some()
                || member.consumer().consume_type == "CONSUME_ACTIVELY"
        });

        let registry = self.registry();
        let mut connected = registry.connected_members(group);
        has_classic
            || connected.any(|(_, client)| {
                client.topics.contains_key(topic) || client.kind == ClientType::PullConsumer
            })
    }
}
