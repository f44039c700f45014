//! Records about consumer groups that are away: their last activity, and the messages that they lost
//! or gave up.
//!
//! ```text
//! key    58 | consumer group id 4                  value  last activity 8
//! key    59 | consumer group id 4 | topic id 4     value  expired unread messages 8
//! key    5a | topic id 4                           value  time of the last ForgetTopic 8
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Buf;
use proto::Timestamp;

use crate::machine::base::DigestHasher;
use crate::store::{self, Batch, ConsumerGroupId, Family, Kv, TopicId, corrupt, prefix};

#[derive(Debug, Default)]
pub(crate) struct Absences {
    last_active: BTreeMap<ConsumerGroupId, Timestamp>,
    expired: BTreeMap<(ConsumerGroupId, TopicId), u64>,
    /// The keys of `expired`, by topic.
    expired_by_topic: BTreeSet<(TopicId, ConsumerGroupId)>,
    forgotten: BTreeMap<TopicId, Timestamp>,
}

impl Absences {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut all = Self::default();
        scan(kv, prefix::LAST_ACTIVE, |[group], time| {
            all.last_active.insert(ConsumerGroupId(group), Timestamp(time));
        })?;
        scan(kv, prefix::EXPIRED_UNREAD, |[group, topic], count| {
            all.expired.insert((ConsumerGroupId(group), TopicId(topic)), count);
            all.expired_by_topic.insert((TopicId(topic), ConsumerGroupId(group)));
        })?;
        scan(kv, prefix::FORGOTTEN, |[topic], time| {
            all.forgotten.insert(TopicId(topic), Timestamp(time));
        })?;
        Ok(all)
    }

    pub(crate) fn last_active(&self, group: ConsumerGroupId) -> Option<Timestamp> {
        self.last_active.get(&group).copied()
    }

    /// The time never moves back, so a command that arrives late does no harm.
    pub(crate) fn note_active(&mut self, batch: &mut Batch, group: ConsumerGroupId, at: Timestamp) {
        let last = self.last_active.entry(group).or_default();
        *last = at.max(*last);
        batch.put(Family::State, &key(prefix::LAST_ACTIVE, [group.0]), &last.0.to_be_bytes());
    }

    /// The unread messages that a consumer group has lost, by topic.
    pub(crate) fn expired_of(
        &self,
        group: ConsumerGroupId,
    ) -> impl Iterator<Item = (TopicId, u64)> {
        let topics = (group, TopicId(0))..=(group, TopicId(u32::MAX));
        self.expired.range(topics).map(|((_, topic), count)| (*topic, *count))
    }

    pub(crate) fn expired(&self, group: ConsumerGroupId, topic: TopicId) -> u64 {
        self.expired.get(&(group, topic)).copied().unwrap_or(0)
    }

    pub(crate) fn count_expired(
        &mut self,
        batch: &mut Batch,
        group: ConsumerGroupId,
        topic: TopicId,
        messages: u64,
    ) {
        let count = self.expired.entry((group, topic)).or_default();
        *count = count.saturating_add(messages);
        self.expired_by_topic.insert((topic, group));

        let key = key(prefix::EXPIRED_UNREAD, [group.0, topic.0]);
        batch.put(Family::State, &key, &count.to_be_bytes());
    }

    pub(crate) fn remove_expired(
        &mut self,
        batch: &mut Batch,
        group: ConsumerGroupId,
        topic: TopicId,
    ) {
        if self.expired.remove(&(group, topic)).is_some() {
            self.expired_by_topic.remove(&(topic, group));
            batch.delete(Family::State, &key(prefix::EXPIRED_UNREAD, [group.0, topic.0]));
        }
    }

    /// When a consumer group last gave up all messages of the topic.
    pub(crate) fn forgotten(&self, topic: TopicId) -> Option<Timestamp> {
        self.forgotten.get(&topic).copied()
    }

    pub(crate) fn note_forgotten(&mut self, batch: &mut Batch, topic: TopicId, at: Timestamp) {
        self.forgotten.insert(topic, at);
        batch.put(Family::State, &key(prefix::FORGOTTEN, [topic.0]), &at.0.to_be_bytes());
    }

    pub(crate) fn remove_group(&mut self, batch: &mut Batch, group: ConsumerGroupId) {
        if self.last_active.remove(&group).is_some() {
            batch.delete(Family::State, &key(prefix::LAST_ACTIVE, [group.0]));
        }

        let topics: Vec<TopicId> = self.expired_of(group).map(|(topic, _)| topic).collect();
        for topic in topics {
            self.remove_expired(batch, group, topic);
        }
    }

    pub(crate) fn remove_topic(&mut self, batch: &mut Batch, topic: TopicId) {
        if self.forgotten.remove(&topic).is_some() {
            batch.delete(Family::State, &key(prefix::FORGOTTEN, [topic.0]));
        }

        let keys = (topic, ConsumerGroupId(0))..=(topic, ConsumerGroupId(u32::MAX));
        let groups: Vec<_> = self.expired_by_topic.range(keys).map(|(_, group)| *group).collect();
        for group in groups {
            self.remove_expired(batch, group, topic);
        }
    }

    pub(crate) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        for (group, time) in &self.last_active {
            fold = fold.word(group.0.into()).word(time.0);
        }
        for ((group, topic), count) in &self.expired {
            fold = fold.word(group.0.into()).word(topic.0.into()).word(*count);
        }
        for (topic, time) in &self.forgotten {
            fold = fold.word(topic.0.into()).word(time.0);
        }
        fold
    }
}

fn key<const IDS: usize>(prefix: u8, ids: [u32; IDS]) -> Vec<u8> {
    std::iter::once(prefix).chain(ids.into_iter().flat_map(u32::to_be_bytes)).collect()
}

/// Visits the records whose key is a prefix and ids, and whose value is one number.
fn scan<const IDS: usize>(
    kv: &dyn Kv,
    prefix: u8,
    mut visit: impl FnMut([u32; IDS], u64),
) -> Result<(), store::Error> {
    kv.scan(Family::State, &[prefix], &[prefix + 1], &mut |key, mut value| {
        if (key.len(), value.len()) != (1 + 4 * IDS, 8) {
            let kind = prefix::kind(Family::State, key);
            return Err(corrupt(kind, "key or value has a wrong length", key));
        }

        let mut ids = &key[1..];
        visit(std::array::from_fn(|_| ids.get_u32()), value.get_u64());
        Ok(ControlFlow::Continue(()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    #[test]
    fn golden() {
        let kv = Memory::new();
        let mut batch = Batch::default();
        let mut absences = Absences::default();
        absences.note_active(&mut batch, ConsumerGroupId(1), Timestamp(3));
        absences.count_expired(&mut batch, ConsumerGroupId(1), TopicId(2), 4);
        absences.note_forgotten(&mut batch, TopicId(2), Timestamp(5));
        kv.write(&batch).unwrap();

        let value = |key: &[u8]| kv.get(Family::State, key).unwrap().unwrap();
        assert_eq!(value(b"\x58\0\0\0\x01"), 3_u64.to_be_bytes());
        assert_eq!(value(b"\x59\0\0\0\x01\0\0\0\x02"), 4_u64.to_be_bytes());
        assert_eq!(value(b"\x5a\0\0\0\x02"), 5_u64.to_be_bytes());

        let digest = |absences: &Absences| absences.fold(DigestHasher(0));
        assert_eq!(digest(&Absences::load(&kv).unwrap()), digest(&absences));

        absences.remove_topic(&mut batch, TopicId(2));
        absences.remove_group(&mut batch, ConsumerGroupId(1));
        kv.write(&batch).unwrap();
        assert_eq!(digest(&Absences::load(&kv).unwrap()), DigestHasher(0));
        assert!(absences.expired_by_topic.is_empty());
    }
}
