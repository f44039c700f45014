//! The rollouts of a broker group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::{ConsumerGroup, QueueId, QueueOffset};

use super::filters::{FilterList, RolloutFilters};
use super::keys::{self, Record};
use super::offset_set::{OffsetSet, Page, locate};
use crate::machine::base::hasher::DigestHasher;
use crate::store::{self, Batch, Kv, TopicId};

/// A rollout exists as long as it has a filter or a message.
#[derive(Debug, Default)]
pub struct Rollouts {
    by_topic: BTreeMap<TopicId, BTreeMap<ConsumerGroup, Rollout>>,
    by_group: BTreeSet<(ConsumerGroup, TopicId)>,
}

#[derive(Debug, Default)]
pub struct Rollout {
    list: FilterList,
    pub(crate) parsed: Arc<RolloutFilters>,
    /// No set is empty, and all its messages are retained.
    pub set_aside: BTreeMap<QueueId, OffsetSet>,
}

impl Rollout {
    pub fn set_aside_count(&self) -> u64 {
        self.set_aside.values().map(OffsetSet::len).sum()
    }

    /// The records that remove a queue's offsets below `end`.
    fn removals(&self, queue: QueueId, end: QueueOffset) -> Vec<Record> {
        let Some(offsets) = self.set_aside.get(&queue) else { return Vec::new() };
        let (last_page, end_bit) = locate(end);

        let pages = offsets.pages_from(QueueOffset(0));
        let affected = pages.take_while(|(number, _)| *number <= last_page);
        let remainders = affected.map(|(number, page)| {
            let page = if number == last_page { page & !(end_bit - 1) } else { 0 };
            Record::Page { queue, number, page }
        });
        remainders.collect()
    }
}

impl Rollouts {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut rollouts = Self::default();
        keys::load(kv, |topic, group, record| rollouts.insert(topic, group, record))?;
        Ok(rollouts)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_topic.is_empty()
    }

    pub(crate) fn get(&self, topic: TopicId, group: &ConsumerGroup) -> Option<&Rollout> {
        self.by_topic.get(&topic)?.get(group)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (TopicId, &ConsumerGroup, &Rollout)> {
        self.by_topic.iter().flat_map(|(topic, groups)| {
            groups.iter().map(|(group, rollout)| (*topic, group, rollout))
        })
    }

    pub fn by_topic(&self) -> &BTreeMap<TopicId, BTreeMap<ConsumerGroup, Rollout>> {
        &self.by_topic
    }

    pub(crate) fn of_group(
        &self,
        group: &ConsumerGroup,
    ) -> impl Iterator<Item = (TopicId, &Rollout)> {
        let topics = (group.clone(), TopicId(0))..=(group.clone(), TopicId(u32::MAX));
        self.by_group.range(topics).map(|(group, topic)| (*topic, &self.by_topic[topic][group]))
    }

    /// Whether any consumer group has set aside a message of the queue.
    pub(crate) fn has_messages(&self, topic: TopicId, queue: QueueId) -> bool {
        let mut rollouts = self.by_topic.get(&topic).into_iter().flat_map(BTreeMap::values);
        rollouts.any(|rollout| rollout.set_aside.contains_key(&queue))
    }

    /// Lends one rollout for changes, which need not exist yet.
    pub(crate) fn edit<'a>(
        &'a mut self,
        batch: &'a mut Batch,
        topic: TopicId,
        group: &'a ConsumerGroup,
    ) -> RolloutEditor<'a> {
        RolloutEditor { rollouts: self, batch, topic, group }
    }

    /// Forgets the messages of a queue that are below `end`.
    pub(crate) fn expire(
        &mut self,
        batch: &mut Batch,
        topic: TopicId,
        queue: QueueId,
        end: QueueOffset,
    ) {
        for group in self.groups_of(topic) {
            self.edit(batch, topic, &group).remove_below(queue, end);
        }
    }

    pub(crate) fn remove_topic(&mut self, batch: &mut Batch, topic: TopicId) {
        for group in self.groups_of(topic) {
            self.edit(batch, topic, &group).clear();
        }
    }

    pub(crate) fn remove_group(&mut self, batch: &mut Batch, group: &ConsumerGroup) {
        let topics: Vec<TopicId> = self.of_group(group).map(|(topic, _)| topic).collect();
        for topic in topics {
            self.edit(batch, topic, group).clear();
        }
    }

    pub(crate) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        for (topic, group, rollout) in self.iter() {
            fold = fold.word(topic.0.into()).bytes(group.as_str().as_bytes());
            for (filter, _) in &rollout.list.filters {
                fold = fold.bytes(&filter.r#type.to_be_bytes()).bytes(filter.expression.as_bytes());
            }

            // The digest of a plain list is that of feature level 10.
            if !rollout.list.is_plain() {
                fold = fold.word(rollout.list.has_locked.into());
                for (_, status) in &rollout.list.filters {
                    fold = fold.word(*status as u64);
                }
            }

            for (queue, offsets) in &rollout.set_aside {
                for (number, page) in offsets.pages_from(QueueOffset(0)) {
                    fold = fold.word(queue.0.into()).word(number).bytes(&page.to_be_bytes());
                }
            }
        }
        fold
    }

    fn groups_of(&self, topic: TopicId) -> Vec<ConsumerGroup> {
        self.by_topic.get(&topic).into_iter().flat_map(BTreeMap::keys).cloned().collect()
    }

    fn insert(&mut self, topic: TopicId, group: &ConsumerGroup, record: Record) {
        let groups = self.by_topic.entry(topic).or_default();
        let rollout = groups.entry(group.clone()).or_default();
        match record {
            Record::Filters(list) => {
                rollout.parsed = Arc::new(list.parse());
                rollout.list = list;
            }
            Record::Page { queue, number, page } => {
                let offsets = rollout.set_aside.entry(queue).or_default();
                offsets.put_page(number, page);
                if offsets.len() == 0 {
                    rollout.set_aside.remove(&queue);
                }
            }
        }

        if rollout.list.filters.is_empty() && rollout.set_aside.is_empty() {
            groups.remove(group);
            self.by_group.remove(&(group.clone(), topic));
        } else {
            self.by_group.insert((group.clone(), topic));
        }
        if groups.is_empty() {
            self.by_topic.remove(&topic);
        }
    }
}

/// Changes one rollout, in memory and in the store.
pub(crate) struct RolloutEditor<'a> {
    rollouts: &'a mut Rollouts,
    batch: &'a mut Batch,
    topic: TopicId,
    group: &'a ConsumerGroup,
}

impl RolloutEditor<'_> {
    pub(crate) fn put_filters(&mut self, mut list: FilterList) {
        // An empty list is not stored.
        list.has_locked &= !list.filters.is_empty();
        self.put(Record::Filters(list));
    }

    pub(crate) fn add(&mut self, queue: QueueId, offsets: &[QueueOffset]) {
        self.update(queue, offsets, |page, bits| page | bits);
    }

    pub(crate) fn remove(&mut self, queue: QueueId, offsets: &[QueueOffset]) {
        self.update(queue, offsets, |page, bits| page & !bits);
    }

    pub(crate) fn remove_below(&mut self, queue: QueueId, end: QueueOffset) {
        let Some(rollout) = self.rollout() else { return };
        for record in rollout.removals(queue, end) {
            self.put(record);
        }
    }

    pub(crate) fn clear(&mut self) {
        self.put_filters(FilterList::default());

        let Some(rollout) = self.rollout() else { return };
        let queues: Vec<QueueId> = rollout.set_aside.keys().copied().collect();
        for queue in queues {
            self.remove_below(queue, QueueOffset(u64::MAX));
        }
    }

    fn update(&mut self, queue: QueueId, offsets: &[QueueOffset], combine: fn(Page, Page) -> Page) {
        let mut changes = BTreeMap::<u64, Page>::new();
        for (number, bit) in offsets.iter().copied().map(locate) {
            *changes.entry(number).or_default() |= bit;
        }

        for (number, bits) in changes {
            let known = self.rollout().and_then(|rollout| rollout.set_aside.get(&queue));
            let page = combine(known.map_or(0, |known| known.page(number)), bits);
            self.put(Record::Page { queue, number, page });
        }
    }

    fn rollout(&self) -> Option<&Rollout> {
        self.rollouts.get(self.topic, self.group)
    }

    fn put(&mut self, record: Record) {
        keys::put(self.batch, self.topic, self.group, &record);
        self.rollouts.insert(self.topic, self.group, record);
    }
}
