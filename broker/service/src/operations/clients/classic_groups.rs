//! The members of classic consumer groups, indexed so that a lookup costs the same however many
//! other groups their clients are in.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use proto::classic::{Client, Consumer, Subscription};
use proto::hop_rpc::{Conflict, Conflicts};

use super::index::Index;

/// A client's connection. The order keeps those of one access point together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId {
    /// Identifies the access point.
    pub(super) boot_id: u64,
    pub(super) connection: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Groups {
    groups: HashMap<String, Group>,
    /// The groups in which a member subscribes to a topic.
    by_topic: Index<String, String>,
    /// The groups that need [`Self::refresh`].
    stale: BTreeSet<String>,
    /// By group, the topics for which its members have different filters; never empty.
    conflicts: BTreeMap<String, BTreeSet<String>>,
    /// Random, so that it matches no earlier leader's.
    conflicts_version: u64,
}

#[derive(Debug, Default)]
struct Group {
    members: BTreeMap<ConnectionId, Member>,
    /// The newest subscription to each topic, in the order of the topics.
    newest: Vec<Subscription>,
}

/// A client's registration in one group.
#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub(crate) client: Arc<Client>,
    index: usize,
}

impl Member {
    pub(crate) fn consumer(&self) -> &Consumer {
        &self.client.consumers[self.index]
    }

    pub(crate) fn subscription(&self, topic: &str) -> Option<&Subscription> {
        self.consumer().subscriptions.iter().find(|subscription| subscription.topic == topic)
    }

    /// The client without its other groups.
    pub(crate) fn to_wire(&self) -> Client {
        let client = &*self.client;
        Client {
            client_id: client.client_id.clone(),
            address: client.address.clone(),
            language: client.language.clone(),
            reply_address: client.reply_address.clone(),
            producer_groups: Vec::new(),
            consumers: vec![self.consumer().clone()],
            ..*client
        }
    }
}

impl Groups {
    pub(crate) fn members(&self, group: &str) -> impl Iterator<Item = (&ConnectionId, &Member)> {
        self.groups.get(group).into_iter().flat_map(|group| &group.members)
    }

    pub(crate) fn newest(&self, group: &str, topic: &str) -> Option<&Subscription> {
        let newest = &self.groups.get(group)?.newest;
        newest.binary_search_by_key(&topic, |to| &to.topic).ok().map(|at| &newest[at])
    }

    pub(crate) fn subscribed_to(&self, topic: &str) -> impl Iterator<Item = &String> + use<'_> {
        self.by_topic.get(topic)
    }

    pub(crate) fn has_conflict(&self, group: &str, topic: &str) -> bool {
        self.conflicts.get(group).is_some_and(|topics| topics.contains(topic))
    }

    /// Replaces the memberships of a connection. Call [`Self::refresh`] after the last one.
    pub(crate) fn replace(
        &mut self,
        id: ConnectionId,
        old: Option<&Client>,
        new: Option<&Arc<Client>>,
    ) {
        let old = old.into_iter().flat_map(|client| &client.consumers);
        let mut left: HashMap<_, _> =
            old.map(|consumer| (consumer.group.as_str(), consumer)).collect();
        if let Some(client) = new {
            for (index, consumer) in client.consumers.iter().enumerate() {
                if left.remove(consumer.group.as_str()) != Some(consumer) {
                    self.stale.insert(consumer.group.clone());
                }
                let group = self.groups.entry(consumer.group.clone()).or_default();
                group.members.insert(id, Member { client: Arc::clone(client), index });
            }
        }
        for name in left.into_keys() {
            self.groups.get_mut(name).expect("it had this member").members.remove(&id);
            self.stale.insert(name.to_owned());
        }
    }

    /// Updates the newest subscriptions and the conflicts, and removes empty groups.
    pub(super) fn refresh(&mut self) {
        for name in std::mem::take(&mut self.stale) {
            let group = self.groups.get_mut(&name).expect("only this removes groups");
            let mut newest = BTreeMap::new();
            let mut conflicts = BTreeSet::new();
            for to in group.members.values().flat_map(|member| &member.consumer().subscriptions) {
                let known = newest.entry(&to.topic).or_insert(to);
                conflicts.extend((known.filter != to.filter).then(|| to.topic.clone()));
                if to.version >= known.version {
                    *known = to;
                }
            }

            for old in &group.newest {
                self.by_topic.remove(&old.topic, &name);
            }
            group.newest = newest.into_values().cloned().collect();
            for new in &group.newest {
                self.by_topic.insert(new.topic.clone(), name.clone());
            }

            if group.members.is_empty() {
                self.groups.remove(&name);
            }
            if self.conflicts.remove(&name).unwrap_or_default() != conflicts {
                self.conflicts_version = rand::random::<u64>().max(1);
            }
            self.conflicts.extend((!conflicts.is_empty()).then_some((name, conflicts)));
        }
    }

    /// `None` if they still have this version.
    pub(crate) fn conflicts_since(&self, version: u64) -> Option<Conflicts> {
        if version == self.conflicts_version {
            return None;
        }
        let mut all = Conflicts { version: self.conflicts_version, ..Default::default() };
        for (group, topics) in &self.conflicts {
            all.conflicts.extend(
                topics.iter().map(|topic| Conflict { group: group.clone(), topic: topic.clone() }),
            );
        }
        Some(all)
    }
}
