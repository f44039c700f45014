//! The in-memory registry of attributes and lite topic subscriptions.

use std::collections::{BTreeMap, BTreeSet};

use proto::lite::{GroupAttributes, LiteTopic, TopicAttributes};
use proto::{ClientId, ConsumerGroup, Topic};

use super::commands::attributes::{AttributeRecord, Attributes};
use super::keys;
use crate::machine::base::DigestHasher;
use crate::machine::base::keys::purge;
use crate::store::{self, Batch, ConsumerGroupId, Kv, TopicId};

/// A consumer group that has attributes. `by_client` and `by_name` hold the same pairs, and no
/// empty set.
#[derive(Debug, Default)]
pub struct Group {
    pub version: u64,
    pub(crate) attributes: GroupAttributes,
    /// With `lite.sub.wildcard`, every member reads every lite topic without a subscription.
    pub(crate) wildcard: Option<String>,
    pub by_client: BTreeMap<ClientId, BTreeSet<LiteTopic>>,
    pub(crate) by_name: BTreeMap<LiteTopic, Vec<ClientId>>,
    pub(crate) subscriptions: usize,
}

impl Group {
    /// In ascending order.
    pub(crate) fn subscribers(&self, name: &LiteTopic) -> &[ClientId] {
        self.by_name.get(name).map_or(&[], Vec::as_slice)
    }

    /// Whether this client may receive the messages of a lite topic.
    pub(crate) fn has(&self, client: &ClientId, name: &LiteTopic) -> bool {
        self.wildcard.is_some() || self.subscribers(name).binary_search(client).is_ok()
    }

    /// Whether the messages of a lite topic are for this consumer group.
    pub(crate) fn reads(&self, name: &LiteTopic) -> bool {
        self.wildcard.is_some() || self.by_name.contains_key(name)
    }

    pub fn record(&self, name: ConsumerGroup) -> AttributeRecord {
        AttributeRecord {
            version: self.version,
            attributes: Attributes::Group(name, self.attributes.clone()),
            wildcard: self.wildcard.clone(),
        }
    }
}

#[derive(Debug, Default)]
pub struct Registry {
    /// Topic attributes, with their versions.
    pub topics: BTreeMap<TopicId, (u64, TopicAttributes)>,
    groups: BTreeMap<ConsumerGroupId, Group>,
    /// The consumer groups by their parent topic.
    bound: BTreeSet<(Topic, ConsumerGroupId)>,
    subscriptions: usize,
}

impl Registry {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut all = Self::default();
        keys::lite::load_attributes(kv, |id, record| all.set_attributes(id, record))?;
        keys::lite::load_subscriptions(kv, |group, client, name| {
            all.groups.get(&group).ok_or("the consumer group has no attributes")?;
            all.insert(group, &client, &name);
            Ok(())
        })?;
        Ok(all)
    }

    pub(crate) fn group(&self, id: ConsumerGroupId) -> Option<&Group> {
        self.groups.get(&id)
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = (ConsumerGroupId, &Group)> {
        self.groups.iter().map(|(id, group)| (*id, group))
    }

    pub fn groups_by_id(&self) -> &BTreeMap<ConsumerGroupId, Group> {
        &self.groups
    }

    pub(crate) fn bound_to(&self, topic: &Topic) -> impl Iterator<Item = ConsumerGroupId> {
        let [first, last] = [0, u32::MAX].map(|id| (topic.clone(), ConsumerGroupId(id)));
        self.bound.range(first..=last).map(|(_, group)| *group)
    }

    /// Number of lite subscriptions of all consumer groups.
    pub(crate) fn subscriptions(&self) -> usize {
        self.subscriptions
    }

    /// `id` is that of the topic or consumer group.
    pub(super) fn set_attributes(&mut self, id: u32, record: AttributeRecord) {
        let AttributeRecord { version, attributes, wildcard } = record;
        match attributes {
            Attributes::Topic(_, new) => drop(self.topics.insert(TopicId(id), (version, new))),
            Attributes::Group(_, new) => {
                let id = ConsumerGroupId(id);
                let group = self.groups.entry(id).or_default();
                group.attributes.bind_topic.take().map(|topic| self.bound.remove(&(topic, id)));
                self.bound.extend(new.bind_topic.clone().map(|topic| (topic, id)));
                group.version = version;
                group.attributes = new;
                group.wildcard = wildcard;
            }
        }
    }

    /// The caller deletes the group's records.
    pub(crate) fn remove_group(&mut self, id: ConsumerGroupId) {
        let Some(group) = self.groups.remove(&id) else { return };
        self.subscriptions -= group.subscriptions;
        group.attributes.bind_topic.map(|topic| self.bound.remove(&(topic, id)));
    }

    pub(crate) fn subscribe(
        &mut self,
        batch: &mut Batch,
        id: ConsumerGroupId,
        client: &ClientId,
        name: &LiteTopic,
    ) {
        self.insert(id, client, name);
        keys::lite::set_subscription(batch, id, client, name, true);
    }

    fn insert(&mut self, id: ConsumerGroupId, client: &ClientId, name: &LiteTopic) {
        let group = self.groups.get_mut(&id).expect("only bound groups subscribe");
        let names = group.by_client.entry(client.clone());
        // Shares one allocation among the client's subscriptions.
        let client = names.key().clone();
        if names.or_default().insert(name.clone()) {
            let clients =
                group.by_name.entry(name.clone()).or_insert_with(|| Vec::with_capacity(1));
            clients.insert(clients.partition_point(|other| *other < client), client);
            group.subscriptions += 1;
            self.subscriptions += 1;
        }
    }

    /// Returns whether there was such a subscription.
    pub(crate) fn unsubscribe(
        &mut self,
        batch: &mut Batch,
        id: ConsumerGroupId,
        client: &ClientId,
        name: &LiteTopic,
    ) -> bool {
        let Some(group) = self.groups.get_mut(&id) else { return false };
        let Some(names) = group.by_client.get_mut(client) else { return false };
        if !names.remove(name) {
            return false;
        }
        if names.is_empty() {
            group.by_client.remove(client);
        }
        let clients = group.by_name.get_mut(name).expect("both maps hold the pair");
        clients.retain(|other| other != client);
        if clients.is_empty() {
            group.by_name.remove(name);
        }
        group.subscriptions -= 1;
        self.subscriptions -= 1;
        keys::lite::set_subscription(batch, id, client, name, false);
        true
    }

    pub(super) fn unsubscribe_all(&mut self, batch: &mut Batch, id: ConsumerGroupId) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        self.subscriptions -= std::mem::take(&mut group.subscriptions);
        group.by_client.clear();
        group.by_name.clear();
        purge::lite_subscriptions(batch, id);
    }

    pub(crate) fn fold_subscriptions(&self, mut fold: DigestHasher) -> DigestHasher {
        for (id, group) in &self.groups {
            for (client, names) in &group.by_client {
                fold = fold.word(id.0.into()).bytes(client.as_str().as_bytes());
                fold = names.iter().fold(fold, |fold, name| fold.bytes(name.as_str().as_bytes()));
            }
        }
        fold
    }
}
