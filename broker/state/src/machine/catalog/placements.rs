//! The placement history of each topic that has one, in memory and in the store.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;
use proto::admin::{KeyPlacement, Placement, TopicKeys};
use proto::placement::writable;
use proto::{Topic, placement_rpc::PlacementHistory};

use super::commands::{spec::RouteKeys, topics::TopicConfig};
use super::{Catalog, keys};
use crate::machine::base::{Core, DigestHasher};
use crate::store::{self, Batch, Kv, TopicId, prefix};

/// A history is shared, so that a request can keep it without the state's lock.
#[derive(Debug, Default)]
pub struct Placements(BTreeMap<TopicId, Arc<PlacementHistory>>);

impl Placements {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut records = Vec::new();
        keys::options::load(kv, prefix::PLACEMENT_HISTORY, |id, bytes| {
            records.push((id, PlacementHistory::decode(bytes)));
        })?;
        let entry = |(id, history): (u32, Result<PlacementHistory, _>)| match history {
            Ok(history) => Ok((TopicId(id), Arc::new(history))),
            Err(_) => {
                Err(store::corrupt("placement history", "value is not readable", &id.to_be_bytes()))
            }
        };
        records.into_iter().map(entry).collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn get(&self, topic: TopicId) -> Option<&Arc<PlacementHistory>> {
        self.0.get(&topic)
    }

    pub fn by_topic(&self) -> &BTreeMap<TopicId, Arc<PlacementHistory>> {
        &self.0
    }

    pub(crate) fn put(&mut self, batch: &mut Batch, topic: TopicId, history: PlacementHistory) {
        keys::options::put(batch, prefix::PLACEMENT_HISTORY, topic.0, &history.encode_to_vec());
        self.0.insert(topic, Arc::new(history));
    }

    pub(crate) fn remove(&mut self, batch: &mut Batch, topic: TopicId) {
        if self.0.remove(&topic).is_some() {
            keys::options::put(batch, prefix::PLACEMENT_HISTORY, topic.0, &[]);
        }
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.0.iter().fold(fold, |fold, (id, history)| {
            fold.word(id.0.into()).bytes(&history.encode_to_vec())
        })
    }
}

/// The broker groups that have writable queues of a topic.
pub fn writable_hosts(config: &TopicConfig) -> Vec<Placement> {
    writable(config.placement.iter().map(|(name, queues)| (name.as_str(), *queues)))
}

impl Catalog {
    pub fn placement_history(&self, topic: &Topic) -> Option<&Arc<PlacementHistory>> {
        // Every send asks, and most broker groups have none.
        if self.placements.0.is_empty() {
            return None;
        }
        self.placements.get(self.topics.id(topic)?)
    }

    /// The history that a change with these keys continues. To be called before the route changes.
    pub(super) fn history_before(&self, topic: &Topic, keys: &RouteKeys) -> PlacementHistory {
        if let Some(history) = self.placement_history(topic) {
            return PlacementHistory::clone(history);
        }
        // A broker group that is new to the topic had no key.
        let hosts = self.topic(topic).map(|known| writable_hosts(known.config()));
        let initial = hosts.and_then(KeyPlacement::initial).unwrap_or_default();
        PlacementHistory::starting_with(initial, keys.broker.as_str())
    }

    /// Stores the keys of a route that was just stored.
    pub(super) fn put_keys(
        &mut self,
        core: &mut Core,
        id: TopicId,
        mut history: PlacementHistory,
        keys: &RouteKeys,
    ) {
        let topic = self.topics.get(id);
        let ends = topic.heads().iter().map(|head| head.max.0).collect();
        let decoded = TopicKeys::decode(&keys.encoded[..]).unwrap_or_default();
        history.update(decoded, keys.broker.as_str(), ends);
        if topic.config().placement.len() == 1 {
            history.confirm(history.version(), core.stamp);
        }
        self.placements.put(&mut core.batch, id, history);
    }
}
