//! The tiered topics, in memory, and the lookup of their object records, which are not.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use prost::Message;

use super::keys::{self, TierHeader, TieredTopic};
use super::object::{Object, ObjectId, ObjectRecord};
use crate::machine::base::DigestHasher;
use crate::machine::catalog::Catalog;
use crate::machine::queues::EntryKey;
use crate::store::{self, Kv, TopicId};

#[derive(Debug)]
pub struct TierState {
    kv: Arc<dyn Kv>,
    pub header: TierHeader,
    pub topics: BTreeMap<TopicId, TieredTopic>,
    /// Records that the store does not have yet.
    pub(in crate::machine) unwritten: BTreeMap<ObjectId, ObjectRecord>,
}

impl TierState {
    pub(crate) fn load(kv: &Arc<dyn Kv>, catalog: &mut Catalog) -> Result<Self, store::Error> {
        let header = keys::load_header(&**kv)?;
        let topics = keys::load_topics(&**kv)?;
        for (id, topic) in &topics {
            if catalog.topics.find_id(*id).is_some() {
                catalog.topics.get_mut(*id).offloaded_to.clone_from(&topic.offloaded_to);
            }
        }
        Ok(Self { kv: Arc::clone(kv), header, topics, unwritten: BTreeMap::new() })
    }

    pub fn live_objects(&self) -> u64 {
        self.topics.values().map(|topic| topic.next - topic.first).sum()
    }

    pub fn dropped_objects(&self) -> u64 {
        self.topics.values().map(|topic| topic.first - topic.forgotten).sum()
    }

    /// The number of objects that were ever dropped or replaced.
    pub fn retired_objects(&self) -> u64 {
        self.header.next_serial - self.live_objects()
    }

    /// See [`TieredTopic::live`].
    pub fn live(&self, topic: TopicId) -> Range<u64> {
        self.topics.get(&topic).map_or(0..0, TieredTopic::live)
    }

    /// See [`TieredTopic::cold`].
    pub fn cold(&self, topic: TopicId) -> Range<u64> {
        self.topics.get(&topic).map_or(0..0, TieredTopic::cold)
    }

    /// An object that must have a record.
    pub fn object(&self, topic: TopicId, number: u64) -> Result<Object, store::Error> {
        let id = ObjectId { topic, number };
        let record = match self.unwritten.get(&id) {
            Some(record) => record.clone(),
            None => keys::get_object(&*self.kv, id)?,
        };
        Ok(Object { id, record })
    }

    pub fn live_object(&self, id: ObjectId) -> Result<Option<Object>, store::Error> {
        self.live(id.topic)
            .contains(&id.number)
            .then(|| self.object(id.topic, id.number))
            .transpose()
    }

    /// The first of these objects that `is_before` rejects, or their end.
    pub fn partition_point(
        &self,
        topic: TopicId,
        Range { start: mut low, end: mut high }: Range<u64>,
        is_before: impl Fn(&ObjectRecord) -> bool,
    ) -> Result<u64, store::Error> {
        // Most lookups are for the latest object.
        let mut middle = high.saturating_sub(2).max(low);
        while low < high {
            if is_before(&self.object(topic, middle)?.record) {
                low = middle + 1;
            } else {
                high = middle;
            }
            middle = low.midpoint(high);
        }
        Ok(low)
    }

    /// The offloaded object that holds a message.
    pub fn object_at(&self, key: EntryKey) -> Result<Option<Object>, store::Error> {
        let (topic, queue, offset) = key;
        let cold = self.cold(topic);
        let number =
            self.partition_point(topic, cold.clone(), |record| record.range(queue).end <= offset)?;
        let found = cold.contains(&number).then(|| self.object(topic, number)).transpose()?;
        Ok(found.filter(|object| object.record.range(queue).contains(&offset)))
    }

    /// Changes nothing without tiered storage, so that the digest equals that of older releases.
    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        if self.header == TierHeader::default() {
            return fold;
        }
        self.topics.iter().fold(fold.bytes(&self.header.encode_to_vec()), |fold, (id, topic)| {
            fold.word(id.0.into()).bytes(&topic.encode_to_vec())
        })
    }
}
