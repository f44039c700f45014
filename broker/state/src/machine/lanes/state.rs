//! The lanes of a broker group, and their records. Feature level 12.
//!
//! ```text
//! key    5b | topic id 4 | length 2 | base        value  a `Division`
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use proto::ConsumerGroup;
use proto::admin::{GroupOptions, LaneSpec};

use super::division::{Division, LaneState};
use crate::machine::base::{DigestHasher, Field, Input};
use crate::store::{self, Batch, Family, Kv, TopicId, corrupt, prefix};

#[derive(Debug, Default)]
pub struct Lanes {
    /// An index of the consumer groups' options, by lane.
    settings: BTreeMap<ConsumerGroup, Lane>,
    /// The lanes of `settings`, by base.
    by_base: BTreeMap<ConsumerGroup, BTreeSet<ConsumerGroup>>,
    /// By base and topic. None is empty.
    divisions: BTreeMap<ConsumerGroup, BTreeMap<TopicId, Arc<Division>>>,
    /// The keys of `divisions`, by topic.
    by_topic: BTreeMap<TopicId, BTreeSet<ConsumerGroup>>,
}

/// The settings of a lane.
#[derive(Debug, Clone, PartialEq)]
pub struct Lane {
    pub base: ConsumerGroup,
    pub spec: LaneSpec,
    pub is_deleted: bool,
}

impl Lane {
    pub fn of(options: &GroupOptions) -> Option<Self> {
        let spec = options.lane.clone()?;
        Some(Self { base: spec.base.parse().ok()?, spec, is_deleted: options.deleted })
    }
}

impl Lanes {
    /// The settings are added with [`Self::index`].
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut lanes = Self::default();
        kv.scan(Family::State, &[prefix::DIVISION], &[prefix::DIVISION + 1], &mut |key, value| {
            let (topic, base, division) =
                parse(key, value).ok_or_else(|| corrupt("division", "it is malformed", key))?;
            lanes.insert(&base, topic, division);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(lanes)
    }

    /// Whether no consumer group has, or lately had, a lane.
    pub fn is_empty(&self) -> bool {
        self.settings.is_empty() && self.divisions.is_empty()
    }

    pub fn get(&self, lane: &ConsumerGroup) -> Option<&Lane> {
        self.settings.get(lane)
    }

    pub fn by_name(&self) -> &BTreeMap<ConsumerGroup, Lane> {
        &self.settings
    }

    /// The lanes of a base, with the deleted ones.
    pub fn of_base(&self, base: &ConsumerGroup) -> impl Iterator<Item = (&ConsumerGroup, &Lane)> {
        self.by_base.get(base).into_iter().flatten().map(|lane| (lane, &self.settings[lane]))
    }

    pub fn divisions(&self) -> &BTreeMap<ConsumerGroup, BTreeMap<TopicId, Arc<Division>>> {
        &self.divisions
    }

    pub(crate) fn division(&self, base: &ConsumerGroup, topic: TopicId) -> Option<&Arc<Division>> {
        self.divisions.get(base)?.get(&topic)
    }

    /// `None` unless the consumer group is a lane that is open or closing in the topic.
    pub(crate) fn state(&self, lane: &ConsumerGroup, topic: TopicId) -> Option<LaneState> {
        self.division(&self.get(lane)?.base, topic)?.lanes().get(lane).copied()
    }

    /// The topics in which a lane of this base is open or closing.
    pub(crate) fn topics_of(
        &self,
        base: &ConsumerGroup,
        lane: &ConsumerGroup,
    ) -> Vec<(TopicId, LaneState)> {
        let divisions = self.divisions.get(base).into_iter().flatten();
        divisions.filter_map(|(topic, known)| Some((*topic, *known.lanes().get(lane)?))).collect()
    }

    /// Follows a change of a consumer group's options, and returns its previous settings.
    pub(crate) fn index(&mut self, group: &ConsumerGroup, lane: Option<Lane>) -> Option<Lane> {
        let previous = self.settings.remove(group);
        if let Some(Lane { base, .. }) = &previous {
            remove_from(&mut self.by_base, base, group);
        }

        if let Some(lane) = lane {
            self.by_base.entry(lane.base.clone()).or_default().insert(group.clone());
            self.settings.insert(group.clone(), lane);
        }
        previous
    }

    /// Changes a division, which need not exist yet, in memory and in the store.
    pub(crate) fn edit(
        &mut self,
        batch: &mut Batch,
        base: &ConsumerGroup,
        topic: TopicId,
        change: impl FnOnce(&mut Division),
    ) {
        let mut division =
            Arc::unwrap_or_clone(self.division(base, topic).cloned().unwrap_or_default());
        change(&mut division);

        let mut key = vec![prefix::DIVISION];
        key.put_u32(topic.0);
        store::text::put(&mut key, base.as_str());
        if division.is_empty() {
            batch.delete(Family::State, &key);
            self.remove(base, topic);
        } else {
            batch.put(Family::State, &key, &encode(&division));
            self.insert(base, topic, division);
        }
    }

    pub(crate) fn remove_topic(&mut self, batch: &mut Batch, topic: TopicId) {
        for base in self.by_topic.get(&topic).cloned().unwrap_or_default() {
            self.edit(batch, &base, topic, |division| *division = Division::default());
        }
    }

    pub(crate) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        for (base, divisions) in &self.divisions {
            for (topic, division) in divisions {
                fold = fold.bytes(base.as_str().as_bytes()).word(topic.0.into());
                fold = fold.bytes(&encode(division));
            }
        }
        fold
    }

    fn insert(&mut self, base: &ConsumerGroup, topic: TopicId, division: Division) {
        self.divisions.entry(base.clone()).or_default().insert(topic, Arc::new(division));
        self.by_topic.entry(topic).or_default().insert(base.clone());
    }

    fn remove(&mut self, base: &ConsumerGroup, topic: TopicId) {
        let Some(divisions) = self.divisions.get_mut(base) else { return };
        divisions.remove(&topic);
        if divisions.is_empty() {
            self.divisions.remove(base);
        }
        remove_from(&mut self.by_topic, &topic, base);
    }
}

fn remove_from<K: Ord>(
    index: &mut BTreeMap<K, BTreeSet<ConsumerGroup>>,
    key: &K,
    group: &ConsumerGroup,
) {
    let Some(groups) = index.get_mut(key) else { return };
    groups.remove(group);
    if groups.is_empty() {
        index.remove(key);
    }
}

fn encode(division: &Division) -> BytesMut {
    let mut value = BytesMut::new();
    division.encode_field(&mut value);
    value
}

fn parse(key: &[u8], value: &[u8]) -> Option<(TopicId, ConsumerGroup, Division)> {
    let mut key = key.get(1..)?;
    let topic = TopicId(key.try_get_u32().ok()?);
    let base = store::text::name(&mut key).ok()?;

    let mut input = Input(Bytes::copy_from_slice(value));
    let division = input.field("division").ok()?;
    Some((topic, base, input.end(division).ok()?))
}
