//! Applies the commands of tiered storage, and drops the objects that retention no longer needs.

use prost::Message;

use super::commands::{AdoptObjects, ForgetObjects, OpenTier, SkipBlocks};
use super::keys::{self, Dropped, TieredTopic};
use super::object::{Object, ObjectId, ObjectRecord};
use super::state::TierState;
use crate::machine::base::{Core, DigestHasher, Outcome, Rejection};
use crate::machine::catalog::Catalog;
use crate::machine::queues::Queues;
use crate::store::{self, Family, TopicId};

/// The parts of the state that these commands use.
pub(crate) struct TierApplier<'a> {
    pub(in crate::machine) core: &'a mut Core,
    pub(in crate::machine) catalog: &'a mut Catalog,
    pub(in crate::machine) queues: &'a mut Queues,
    pub(in crate::machine) tier: &'a mut TierState,
    /// The term of the entry that is being applied.
    pub(in crate::machine) term: u64,
}

fn stale(current: u64) -> Outcome {
    Outcome::Rejected(Rejection::StaleVersion { current })
}

impl TierApplier<'_> {
    pub(crate) fn open(&mut self, c: OpenTier) -> Outcome {
        self.tier.header.directory.get_or_insert(c.directory);
        self.tier.header.url = c.url;
        self.put_header();
        self.core.unflushed.request_flush();
        Outcome::Done
    }

    pub(crate) fn adopt(&mut self, _: AdoptObjects) -> Outcome {
        self.tier.header.adopted = Some(self.core.stamp.0);
        self.put_header();
        Outcome::Done
    }

    /// A restored broker group owns no directory.
    pub(crate) fn end_history(&mut self) {
        let header = &mut self.tier.header;
        header.inherited.extend(header.directory.take());
        if header.adopted.take().is_some() || !header.inherited.is_empty() {
            self.put_header();
        }
    }

    /// Records a topic's next object, or replaces one that is not offloaded yet.
    pub(crate) fn put_object(&mut self, mut object: Object) -> Result<Outcome, store::Error> {
        let Object { id, record } = &object;
        let id = *id;
        let Some(known) = self.catalog.topics.find_id(id.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let mut topic = self.topic(id.topic);
        let replaced = self.tier.live_object(id)?.map(|old| old.record);

        // The object must continue the previous one. Only expired messages may be left out.
        let starts = replaced.as_ref().map_or(&topic.uploaded_to, |old| &old.starts);
        let is_contiguous = record.ranges().zip(known.heads()).all(|((queue, range), head)| {
            let start = starts.get(queue.0 as usize).copied().unwrap_or(0);
            (start..=start.max(head.min.0)).contains(&range.start.0) && range.end <= head.max
        });

        // The sweep deletes the unrecorded uploads of earlier terms, so none may be recorded now.
        let is_from_this_leader =
            Some(record.directory) == self.tier.header.directory && record.term == self.term;
        let is_next_or_local = (topic.offloaded..=topic.next).contains(&id.number);
        let covers_the_queues = (starts.len()..=known.heads().len()).contains(&record.starts.len())
            && record.starts.len() == record.counts.len();
        let is_valid = is_contiguous
            && is_from_this_leader
            && is_next_or_local
            && covers_the_queues
            && (1..=ObjectRecord::MAX_MESSAGES).contains(&record.messages())
            && replaced.as_ref().is_none_or(|old| old.ends() == record.ends())
            && !proto::queues::is_internal(known.name());
        if !is_valid {
            return Ok(stale(topic.next));
        }

        self.flush_if_no_objects();
        topic.size += u64::from(record.size);
        match replaced {
            Some(old) => topic.size -= u64::from(old.size),
            None => {
                topic.next += 1;
                topic.uploaded_to = record.ends();
            }
        }

        object.record.serial = self.tier.header.next_serial;
        self.tier.header.next_serial += 1;
        self.put_header();
        self.put_record(topic, object);

        // Its messages may have expired during the upload.
        self.drop_expired(id.topic)?;
        Ok(Outcome::Done)
    }

    /// Releases the entries and the log references of an object's messages. The queues keep them.
    pub(crate) fn offload(&mut self, id: ObjectId) -> Result<Outcome, store::Error> {
        // Objects are offloaded in order, so the local messages of a queue never have a gap.
        let mut topic = self.topic(id.topic);
        let next = self.tier.live_object(id)?.filter(|_| id.number == topic.offloaded);
        let Some(Object { record, .. }) = next else { return Ok(stale(topic.offloaded)) };

        // Entries are removed from the queue's local start on, so the object must reach back to it.
        for (queue, range) in record.ranges().filter(|(_, range)| !range.is_empty()) {
            let start = self.catalog.topics.get(id.topic).local_start(queue);
            assert!(
                range.start <= start,
                "{id:?} lacks offsets {start}..{} of queue {queue}",
                range.start
            );
            let batch = &mut self.core.batch;
            self.queues.remove_entries(batch, self.catalog, id.topic, queue, range.end)?;
        }

        // The local start moves only now, because the removal above begins at it.
        topic.offloaded += 1;
        topic.offloaded_bytes += u64::from(record.message_bytes);
        topic.offloaded_to = record.ends();
        self.catalog.topics.get_mut(id.topic).offloaded_to = record.ends();
        self.put_topic(id.topic, topic);
        Ok(Outcome::Done)
    }

    pub(crate) fn skip_object(&mut self, id: ObjectId) -> Result<Outcome, store::Error> {
        self.change_offloaded(id, |record| record.skipped = true)
    }

    pub(crate) fn skip_blocks(&mut self, c: SkipBlocks) -> Result<Outcome, store::Error> {
        self.change_offloaded(c.id, |record| {
            let skipped = &mut record.skipped_blocks.get_or_insert_default().ranges;
            for range in c.blocks.ranges {
                if !skipped.contains(&range) {
                    skipped.push(range);
                }
            }
        })
    }

    fn change_offloaded(
        &mut self,
        id: ObjectId,
        change: impl FnOnce(&mut ObjectRecord),
    ) -> Result<Outcome, store::Error> {
        let topic = self.topic(id.topic);
        if !topic.cold().contains(&id.number) {
            return Ok(stale(topic.offloaded));
        }
        let mut object = self.tier.object(id.topic, id.number)?;
        change(&mut object.record);
        self.core.unflushed.request_flush();
        self.put_record(topic, object);
        Ok(Outcome::Done)
    }

    /// Makes `first` the next object of a rebuilt topic, whose queues begin at these offsets.
    pub(crate) fn begin_at(&mut self, first: ObjectId, starts: Vec<u64>) {
        let number = first.number;
        self.catalog.topics.get_mut(first.topic).offloaded_to.clone_from(&starts);
        let topic = TieredTopic {
            forgotten: number,
            first: number,
            offloaded: number,
            next: number,
            offloaded_to: starts.clone(),
            uploaded_to: starts,
            ..TieredTopic::default()
        };
        self.put_topic(first.topic, topic);
    }

    /// Records the next object of a rebuilt topic, as an offloaded one.
    pub(crate) fn attach(&mut self, mut object: Object) {
        let mut topic = self.topic(object.id.topic);
        topic.next += 1;
        topic.offloaded = topic.next;
        topic.size += u64::from(object.record.size);
        topic.offloaded_bytes += u64::from(object.record.message_bytes);
        topic.uploaded_to = object.record.ends();
        topic.offloaded_to = object.record.ends();
        self.catalog.topics.get_mut(object.id.topic).offloaded_to = object.record.ends();
        object.record.serial = self.tier.header.next_serial;
        self.tier.header.next_serial += 1;
        self.put_header();
        self.put_record(topic, object);
    }

    /// Deletes the records of dropped objects, after the leader has deleted them from the store.
    pub(crate) fn forget_objects(&mut self, c: &ForgetObjects) -> Outcome {
        let end = c.dropped.end;
        let mut topic = self.topic(end.topic);

        // Whatever the command asks for, live objects keep their records and the work is bounded.
        let below = c.below.min(topic.first).min(topic.forgotten + ForgetObjects::MAX_OBJECTS);
        for number in topic.forgotten..below {
            self.core.batch.delete(Family::State, &keys::object_key(ObjectId { number, ..end }));
        }
        topic.forgotten = topic.forgotten.max(below);

        // A drop stays on record until its last object is forgotten, so the leader comes back to
        // it.
        let is_drop_finished = topic.forgotten >= end.number.min(topic.first);
        if is_drop_finished {
            self.core.batch.delete(Family::State, &keys::dropped_key(c.dropped));
        }

        if self.tier.topics.contains_key(&end.topic) {
            self.put_topic(end.topic, topic);
        }
        Outcome::Done
    }

    /// Drops the first objects of a topic, as far as all their messages have expired.
    pub(crate) fn drop_expired(&mut self, id: TopicId) -> Result<(), store::Error> {
        let mut topic = self.topic(id);
        let known = self.catalog.topics.get(id);

        // Live objects have consecutive numbers, so one retained message keeps all later objects
        // too.
        let mut first_kept = topic.first;
        while first_kept < topic.next {
            let record = self.tier.object(id, first_kept)?.record;
            let has_retained_message = record
                .ranges()
                .any(|(queue, range)| !range.is_empty() && known.any_head(queue).min < range.end);
            if has_retained_message {
                break;
            }

            topic.size -= u64::from(record.size);
            if first_kept < topic.offloaded {
                topic.offloaded_bytes -= u64::from(record.message_bytes);
            }
            first_kept += 1;
        }

        if first_kept > topic.first {
            self.drop_below(ObjectId { topic: id, number: first_kept }, topic);
        }
        Ok(())
    }

    /// Drops the objects of a topic that was deleted.
    pub(crate) fn drop_all(&mut self, id: TopicId) {
        if self.tier.topics.contains_key(&id) {
            let topic = TieredTopic { size: 0, offloaded_bytes: 0, ..self.topic(id) };
            self.drop_below(ObjectId { topic: id, number: topic.next }, topic);
        }
    }

    fn drop_below(&mut self, end: ObjectId, mut topic: TieredTopic) {
        if topic.first < end.number {
            let key = keys::dropped_key(Dropped { time: self.core.stamp, end });
            self.core.batch.put(Family::State, &key, &[]);
        }
        topic.first = end.number;
        topic.offloaded = topic.offloaded.max(end.number);
        self.put_topic(end.topic, topic);
        self.flush_if_no_objects();
    }

    /// For the first object and the last drop: a start checks `tier.url` against the stored state,
    /// before it replays the log.
    fn flush_if_no_objects(&mut self) {
        if self.tier.topics.values().all(|topic| topic.live().is_empty()) {
            self.core.unflushed.request_flush();
        }
    }

    fn topic(&self, id: TopicId) -> TieredTopic {
        self.tier.topics.get(&id).cloned().unwrap_or_default()
    }

    fn put_record(&mut self, mut topic: TieredTopic, Object { id, record }: Object) {
        let value = record.encode_to_vec();
        self.core.batch.put(Family::State, &keys::object_key(id), &value);
        self.tier.unwritten.insert(id, record);
        topic.digest = DigestHasher(topic.digest).bytes(&value).0;
        self.put_topic(id.topic, topic);
    }

    fn put_topic(&mut self, id: TopicId, topic: TieredTopic) {
        topic.assert_consistent();
        if topic.forgotten == topic.next && self.catalog.topics.find_id(id).is_none() {
            self.core.batch.delete(Family::State, &keys::topic_key(id));
            self.tier.topics.remove(&id);
        } else {
            self.core.batch.put(Family::State, &keys::topic_key(id), &topic.encode_to_vec());
            self.tier.topics.insert(id, topic);
        }
    }

    fn put_header(&mut self) {
        self.core.batch.put(Family::State, &keys::HEADER_KEY, &self.tier.header.encode_to_vec());
    }
}
