//! The progress and in-flight messages of each consumer group on each topic.
//!
//! Invariants, per queue: `committed <= next <= max`, where `committed` is the first offset in
//! flight, or `next` when nothing is; every offset in flight is below `next`.

use std::collections::{BTreeMap, BTreeSet};

use proto::{ClientId, QueueId, QueueOffset, Timestamp, lite::FIRST_QUEUE};

use super::clients::{ClientSlot, Clients};
use super::in_flight::{Entry, InFlight, Record};
use super::keys;
use super::keys::handover::Finished;
use super::keys::in_flight::{Delivery, InFlightKey};
use super::keys::offset_page::Page;
use super::keys::reset::Reset;
use crate::machine::base::level;
use crate::machine::base::limits::Limits;
use crate::store::{self, ConsumerGroupId, Kv, TopicId};

/// Progress in higher queues is kept in a map, so that one commit cannot allocate for a million.
const DENSE_QUEUES: u32 = 256;

/// A consumer group's progress in one queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The first offset that was neither delivered nor filtered out.
    pub(crate) next: QueueOffset,
    /// Unacknowledged messages below `next`.
    pub(crate) in_flight: u32,
    /// Whether `next` was set by a delivery, commit or reset. Distinguishes offset 0 from no
    /// offset.
    pub(crate) known: bool,
    /// The unacknowledged messages that wait for their message group.
    pub(crate) waiting: u32,
}

/// The state of one consumer group on one topic.
#[derive(Debug, Default)]
pub struct Subscription {
    /// By queue, below [`DENSE_QUEUES`]; queues beyond the end have not been touched.
    progress: Vec<Progress>,
    /// Progress in the other queues, and in lite topics.
    sparse: BTreeMap<QueueId, Progress>,
    resets: BTreeMap<QueueId, Reset>,
    pub(crate) in_flight: InFlight,
    /// See `Subscribe::since`. `None` if it began with a pop or a commit.
    pub since: Option<Timestamp>,
    pub(crate) finished: Option<Finished>,
    /// Whether an offset has been set in any queue. It is not part of the digest, because it outlasts
    /// a deleted lite topic only until a restart.
    has_offset: bool,
    /// Whether `KeepUnread` has named it.
    pub(crate) is_kept: bool,
}

impl Subscription {
    /// Whether the consumer group waits for the topic's messages, unlike a reader that never commits.
    pub fn has_position(&self) -> bool {
        self.has_offset || self.is_kept
    }

    pub(crate) fn of(&self, queue: QueueId) -> Progress {
        let known = self.progress.get(queue.0 as usize).or_else(|| self.sparse.get(&queue));
        known.copied().unwrap_or_default()
    }

    fn of_mut(&mut self, queue: QueueId) -> &mut Progress {
        if queue.0 >= DENSE_QUEUES {
            return self.sparse.entry(queue).or_default();
        }
        let place = queue.0 as usize;
        if self.progress.len() <= place {
            self.progress.resize(place + 1, Progress::default());
        }
        &mut self.progress[place]
    }

    /// Queues with progress, ascending.
    pub(crate) fn progress(&self) -> impl Iterator<Item = (QueueId, Progress)> {
        let touched = self.progress.iter().copied().zip(0..).map(|(p, q)| (QueueId(q), p));
        let touched =
            touched.chain(self.sparse.iter().map(|(queue, progress)| (*queue, *progress)));
        touched.filter(|(_, progress)| *progress != Progress::default())
    }

    /// Queues that were reset, ascending.
    pub(crate) fn resets(&self) -> impl Iterator<Item = (QueueId, Reset)> {
        self.resets.iter().map(|(queue, reset)| (*queue, *reset))
    }

    /// The id of the latest reset of any queue; 0 for none.
    pub(crate) fn last_reset(&self) -> u64 {
        self.resets.values().map(|reset| reset.id).max().unwrap_or(0)
    }

    /// See [`Finished::version`]; 0 after a reset.
    pub(crate) fn finished_version(&self) -> u64 {
        self.finished
            .filter(|finished| finished.reset == self.last_reset())
            .map_or(0, |finished| finished.version)
    }

    /// Everything below this offset was delivered and acknowledged, or filtered out.
    pub(crate) fn committed(&self, queue: QueueId) -> QueueOffset {
        let progress = self.of(queue);
        if progress.in_flight == 0 {
            return progress.next;
        }
        let first = self.in_flight.first_of(queue).expect("something is in flight");
        assert!(first < progress.next, "{first} in flight, but next is {}", progress.next);
        first
    }
}

/// The pending changes of a page. An entry is stored under its last offset; both masks hold those.
#[derive(Debug, Default)]
struct Dirty {
    deleted: u64,
    written: u64,
}

impl Dirty {
    /// Records that an entry's mask changed; 0 means no entry.
    fn note(&mut self, before: u64, after: u64) {
        let key = |mask: u64| mask.checked_ilog2().map_or(0, |bit| 1 << bit);
        self.deleted |= key(before) & !self.written;
        self.written = self.written & !key(before) | key(after);
    }
}

/// The subscriptions of all consumer groups on all topics.
#[derive(Debug, Default)]
pub struct Subscriptions {
    map: BTreeMap<(ConsumerGroupId, TopicId), Subscription>,
    /// The keys of `map`, by topic.
    by_topic: BTreeSet<(TopicId, ConsumerGroupId)>,
    /// Subscriptions removed since the state was opened.
    ended: u64,
    /// Subscriptions that have got a position since the state was opened.
    positioned: u64,
    clients: Clients,
    /// In-flight entries of all consumer groups, and of each that has any.
    entries: usize,
    entries_of: BTreeMap<ConsumerGroupId, usize>,
    /// See `SHARED_RECORDS`.
    shared: bool,
    limits: Limits,
    /// Pages changed since the last [`Subscriptions::write`].
    dirty: BTreeMap<(keys::progress::ProgressKey, Page), Dirty>,
}

impl Subscriptions {
    pub(crate) fn load(kv: &dyn Kv, level: u32, limits: Limits) -> Result<Self, store::Error> {
        let mut all = Self { limits, ..Self::default() };
        keys::subscription::load(kv, |group, topic, since| all.add(group, topic, since))?;
        keys::subscription::load_kept(kv, |group, topic| all.keep(group, topic))?;
        keys::handover::load(kv, |group, topic, finished| {
            all.put_finished(group, topic, finished);
        })?;
        keys::progress::load(kv, |(group, topic, queue), next| {
            all.set_next(group, topic, queue, next);
            Ok(())
        })?;
        keys::reset::load(kv, |(group, topic, queue), reset| {
            all.put_reset(group, topic, queue, reset);
            Ok(())
        })?;
        keys::in_flight::load_records(kv, |place, mask, delivery, client| {
            let next = all.get(place.group, place.topic).map(|s| s.of(place.queue).next);
            if next.is_none_or(|next| next <= place.offset) {
                return Err("the offset is not below the progress");
            }
            let client = all.clients.take(&client);
            let entry = Entry { mask, record: Record { delivery, client } };
            all.insert(queue_of(&place), Page::locate(place.offset).0, entry);
            all.clients.release(client);
            Ok(())
        })?;
        all.dirty.clear();
        // Set the level last, so that entries stored separately are not merged, as on a replica
        // that did not restart.
        all.set_level(level);
        Ok(all)
    }

    fn get_or_add(&mut self, group: ConsumerGroupId, topic: TopicId) -> &mut Subscription {
        self.map.entry((group, topic)).or_insert_with(|| {
            self.by_topic.insert((topic, group));
            Subscription::default()
        })
    }

    pub(crate) fn add(&mut self, group: ConsumerGroupId, topic: TopicId, since: Timestamp) {
        self.get_or_add(group, topic).since = Some(since);
    }

    pub(crate) fn keep(&mut self, group: ConsumerGroupId, topic: TopicId) {
        self.get_or_add(group, topic).is_kept = true;
        self.positioned += 1;
    }

    /// A queue's progress, which from now on counts as an offset.
    fn known_progress(&mut self, place: keys::progress::ProgressKey) -> &mut Progress {
        let (group, topic, queue) = place;
        let subscription = self.map.entry((group, topic)).or_insert_with(|| {
            self.by_topic.insert((topic, group));
            Subscription::default()
        });
        self.positioned += u64::from(!subscription.has_offset);
        subscription.has_offset = true;

        let progress = subscription.of_mut(queue);
        progress.known = true;
        progress
    }

    pub(crate) fn put_finished(
        &mut self,
        group: ConsumerGroupId,
        topic: TopicId,
        finished: Finished,
    ) {
        self.get_or_add(group, topic).finished = Some(finished);
    }

    pub(crate) fn records_of(&self, group: ConsumerGroupId) -> usize {
        self.entries_of.get(&group).copied().unwrap_or(0)
    }

    /// The consumer groups that have in-flight records, with their number.
    pub fn records_by_group(&self) -> &BTreeMap<ConsumerGroupId, usize> {
        &self.entries_of
    }

    pub fn by_key(&self) -> &BTreeMap<(ConsumerGroupId, TopicId), Subscription> {
        &self.map
    }

    /// Grows whenever a subscription begins, gets a position or ends. It is not the same on all
    /// replicas.
    pub(crate) fn version(&self) -> u64 {
        self.map.len() as u64 + 2 * self.ended + self.positioned
    }

    pub(crate) fn set_level(&mut self, level: u32) {
        self.shared = level >= level::SHARED_RECORDS;
    }

    /// Adds the net changes of the in-flight records to `batch`.
    pub(crate) fn write(&mut self, batch: &mut store::Batch) {
        for (((group, topic, queue), page), dirty) in std::mem::take(&mut self.dirty) {
            // Otherwise its records were deleted by range.
            let Some(subscription) = self.get(group, topic) else { continue };
            let place = |offset| InFlightKey { group, topic, queue, offset };
            for offset in page.offsets(dirty.deleted & !dirty.written) {
                keys::in_flight::delete(batch, &place(offset));
            }
            for Entry { mask, record } in subscription.in_flight.page(queue, page) {
                if mask & dirty.written != 0 {
                    let last = place(page.last(*mask));
                    let client = self.client(record.client);
                    keys::in_flight::put_record(batch, &last, *mask, &record.delivery, client);
                }
            }
        }
    }

    pub(crate) fn get(&self, group: ConsumerGroupId, topic: TopicId) -> Option<&Subscription> {
        self.map.get(&(group, topic))
    }

    pub(crate) fn next(
        &self,
        group: ConsumerGroupId,
        topic: TopicId,
        queue: QueueId,
    ) -> QueueOffset {
        self.get(group, topic).map(|s| s.of(queue).next).unwrap_or_default()
    }

    /// By consumer group and topic.
    pub(crate) fn iter(&self) -> impl Iterator<Item = ((ConsumerGroupId, TopicId), &Subscription)> {
        self.map.iter().map(|(key, subscription)| (*key, subscription))
    }

    /// The subscriptions of one consumer group, by topic.
    pub(crate) fn of_group(
        &self,
        group: ConsumerGroupId,
    ) -> impl Iterator<Item = (TopicId, &Subscription)> {
        let topics = (group, TopicId(0))..=(group, TopicId(u32::MAX));
        self.map.range(topics).map(|((_, topic), subscription)| (*topic, subscription))
    }

    /// The consumer group's first topic from this id on.
    pub(crate) fn next_topic(&self, group: ConsumerGroupId, from: TopicId) -> Option<TopicId> {
        let mut later = self.map.range((group, from)..=(group, TopicId(u32::MAX)));
        later.next().map(|((_, topic), _)| *topic)
    }

    /// The consumer groups that subscribe to a topic, ascending.
    pub(crate) fn groups_of(&self, topic: TopicId) -> Vec<ConsumerGroupId> {
        let groups = (topic, ConsumerGroupId(0))..=(topic, ConsumerGroupId(u32::MAX));
        self.by_topic.range(groups).map(|(_, group)| *group).collect()
    }

    /// Removes all state of a consumer group for a topic.
    pub(crate) fn end(&mut self, group: ConsumerGroupId, topic: TopicId) {
        let Some(gone) = self.map.remove(&(group, topic)) else { return };
        self.by_topic.remove(&(topic, group));
        self.ended += 1;
        for (_, _, entry) in gone.in_flight.entries() {
            self.entry_removed(group, &entry.record);
        }
    }

    /// Removes a consumer group's progress in a lite topic of which it has nothing in flight.
    pub(crate) fn remove_lite_progress(
        &mut self,
        batch: &mut store::Batch,
        place: keys::progress::ProgressKey,
    ) {
        let (group, topic, queue) = place;
        let Some(subscription) = self.map.get_mut(&(group, topic)) else { return };
        if subscription.sparse.remove(&queue).is_some() {
            keys::progress::delete(batch, place);
        }
        if subscription.resets.remove(&queue).is_some() {
            keys::reset::delete(batch, place);
        }
        // Remove an empty subscription, because a restart would not restore it. Write first:
        // `write` skips removed subscriptions.
        let is_empty = subscription.progress().next().is_none() && subscription.resets.is_empty();
        let has_record =
            subscription.since.is_some() || subscription.finished.is_some() || subscription.is_kept;
        if is_empty && !has_record {
            self.write(batch);
            self.end(group, topic);
        }
    }

    pub(crate) fn client(&self, slot: ClientSlot) -> &ClientId {
        self.clients.id(slot)
    }

    pub(crate) fn find_client(&self, id: &ClientId) -> Option<ClientSlot> {
        self.clients.find(id)
    }

    /// How many more deliveries the queue can have in flight.
    pub(crate) fn capacity(&self, group: ConsumerGroupId, topic: TopicId, queue: QueueId) -> usize {
        let progress = self.get(group, topic).map(|s| s.of(queue)).unwrap_or_default();
        let in_queue = |held: u32| self.limits.in_flight_per_queue.saturating_sub(held) as usize;
        let pool = self.limits.in_flight.saturating_sub(self.entries);
        if !self.shared {
            return in_queue(progress.in_flight).min(pool);
        }
        let used = self.records_of(group);
        let budget =
            (used + pool).clamp(self.limits.in_flight_reserve, self.limits.in_flight_per_group);
        in_queue(progress.in_flight - progress.waiting).min(budget.saturating_sub(used))
    }

    /// Whether a consumer group holds messages and has a queue at its in-flight limit.
    pub(crate) fn is_at_limit(&self, group: ConsumerGroupId) -> bool {
        self.of_group(group).any(|(topic, subscription)| {
            let queues = subscription.in_flight.queues().take_while(|id| *id < FIRST_QUEUE);
            // A lite topic holds one batch, so only the group's budget can limit it.
            let any = subscription.in_flight.queues().next();
            queues.chain(any).any(|queue| self.capacity(group, topic, queue) == 0)
        })
    }

    /// Moves a consumer group ahead in a queue.
    pub(crate) fn set_next(
        &mut self,
        group: ConsumerGroupId,
        topic: TopicId,
        queue: QueueId,
        next: QueueOffset,
    ) {
        let progress = self.known_progress((group, topic, queue));
        assert!(progress.next <= next, "progress went back from {} to {next}", progress.next);
        progress.next = next;
    }

    /// The next offset of a consumer group, and whether it has ever been set.
    pub(crate) fn next_and_known(
        &self,
        group: ConsumerGroupId,
        topic: TopicId,
        queue: QueueId,
    ) -> (QueueOffset, bool) {
        let progress = self.get(group, topic).map(|s| s.of(queue)).unwrap_or_default();
        (progress.next, progress.known)
    }

    /// The latest reset of a queue.
    pub(crate) fn reset(
        &self,
        group: ConsumerGroupId,
        topic: TopicId,
        queue: QueueId,
    ) -> Option<Reset> {
        self.get(group, topic)?.resets.get(&queue).copied()
    }

    /// The id of the queue's latest reset. Deliveries with a lower id predate it.
    pub(super) fn reset_id(&self, group: ConsumerGroupId, topic: TopicId, queue: QueueId) -> u64 {
        self.reset(group, topic, queue).map_or(0, |reset| reset.id)
    }

    /// Stores or updates a reset.
    pub(crate) fn put_reset(
        &mut self,
        group: ConsumerGroupId,
        topic: TopicId,
        queue: QueueId,
        reset: Reset,
    ) {
        self.get_or_add(group, topic).resets.insert(queue, reset);
    }

    /// Moves a consumer group to any offset of a queue in which it has nothing in flight.
    pub(crate) fn reset_to(
        &mut self,
        group: ConsumerGroupId,
        topic: TopicId,
        queue: QueueId,
        reset: Reset,
    ) {
        let progress = self.known_progress((group, topic, queue));
        assert_eq!(progress.in_flight, 0, "what was in flight has ended");
        progress.next = reset.to;
        self.put_reset(group, topic, queue, reset);
    }

    /// Pins the slot of a client that is about to receive messages, until `unpin_client` is
    /// called.
    pub(crate) fn pin_client(&mut self, client: &ClientId) -> ClientSlot {
        self.clients.take(client)
    }

    pub(crate) fn unpin_client(&mut self, client: ClientSlot) {
        self.clients.release(client);
    }

    /// Puts a delivery in flight, replacing the message's previous one.
    pub(crate) fn put(&mut self, place: &InFlightKey, record: Record) {
        // The previous record may hold the last reference to the same client.
        self.clients.take_again(record.client);
        self.remove(place);
        let (page, mask) = Page::locate(place.offset);
        self.insert(queue_of(place), page, Entry { mask, record });
        self.clients.release(record.client);
    }

    /// Puts messages in flight that are new to the consumer group, all with the same record.
    pub(crate) fn put_fresh(
        &mut self,
        queue: keys::progress::ProgressKey,
        offsets: &[QueueOffset],
        record: Record,
    ) {
        let shared = self.shared;
        for chunk in offsets.chunk_by(|a, b| shared && Page::locate(*a).0 == Page::locate(*b).0) {
            let mask = chunk.iter().fold(0, |mask, offset| mask | Page::locate(*offset).1);
            self.insert(queue, Page::locate(chunk[0]).0, Entry { mask, record });
        }
    }

    /// Removes a delivery, if there is one.
    pub(crate) fn remove(&mut self, place: &InFlightKey) {
        let (page, bit) = Page::locate(place.offset);
        self.remove_from_entry(queue_of(place), page, bit);
    }

    /// Removes the deliveries of a queue below an offset, and returns their number.
    pub(super) fn remove_below(
        &mut self,
        place: keys::progress::ProgressKey,
        end: QueueOffset,
    ) -> u32 {
        let (group, topic, queue) = place;
        let mut count = 0;
        while let Some(first) = self.get(group, topic).and_then(|s| s.in_flight.first_of(queue))
            && first < end
        {
            let page = Page::locate(first).0;
            count += self.remove_from_entry(place, page, page.below(end));
        }
        count
    }

    fn insert(&mut self, place: keys::progress::ProgressKey, page: Page, entry: Entry) {
        let (group, topic, queue) = place;
        let shared = self.shared;
        let subscription = self.get_or_add(group, topic);
        let progress = subscription.of_mut(queue);
        assert!(page.last(entry.mask) < progress.next, "in flight means below next");
        progress.in_flight += entry.mask.count_ones();
        if entry.record.delivery.attempt == 0 {
            progress.waiting += entry.mask.count_ones();
        }
        let before = subscription.in_flight.insert(queue, page, entry, shared);

        self.dirty.entry((place, page)).or_default().note(before, before | entry.mask);
        if before == 0 {
            self.clients.take_again(entry.record.client);
            self.entries += 1;
            *self.entries_of.entry(group).or_default() += 1;
        }
    }

    /// Removes the messages in `mask` from one entry, and returns their number.
    fn remove_from_entry(
        &mut self,
        place: keys::progress::ProgressKey,
        page: Page,
        mask: u64,
    ) -> u32 {
        let (group, topic, queue) = place;
        let subscription = self.get_or_add(group, topic);
        let Some(old) = subscription.in_flight.remove(queue, page, mask) else { return 0 };

        let progress = subscription.of_mut(queue);
        let count = (old.mask & mask).count_ones();
        progress.in_flight -= count;
        if old.record.delivery.attempt == 0 {
            progress.waiting -= count;
        }
        assert!(progress.waiting <= progress.in_flight, "waiting messages count as in flight");

        self.dirty.entry((place, page)).or_default().note(old.mask, old.mask & !mask);
        if old.mask & !mask == 0 {
            self.entry_removed(group, &old.record);
        }
        count
    }

    fn entry_removed(&mut self, group: ConsumerGroupId, record: &Record) {
        self.clients.release(record.client);
        self.entries -= 1;
        let count = self.entries_of.get_mut(&group).expect("it was counted");
        *count -= 1;
        if *count == 0 {
            self.entries_of.remove(&group);
        }
        assert!(self.entries_of.len() <= self.entries, "each listed consumer group has an entry");
    }

    /// The record that another waiting message of a block can share: that of the block's last
    /// message, if it is waiting too.
    pub(crate) fn waiting_record(&self, place: &InFlightKey, block: u64) -> Option<Record> {
        let in_flight = &self.get(place.group, place.topic).filter(|_| self.shared)?.in_flight;
        let last = in_flight.blocks.get(place.queue, block)?.last()?;
        in_flight.get(place.queue, last).copied().filter(|record| record.delivery.attempt == 0)
    }

    pub(crate) fn find(&self, place: &InFlightKey) -> Option<Record> {
        self.get(place.group, place.topic)?.in_flight.get(place.queue, place.offset).copied()
    }

    /// Updates an in-flight delivery, and returns its new value.
    pub(crate) fn update(
        &mut self,
        place: &InFlightKey,
        f: impl FnOnce(&mut Delivery),
    ) -> Delivery {
        let mut record = self.find(place).expect("the delivery is in flight");
        f(&mut record.delivery);
        self.put(place, record);
        record.delivery
    }
}

fn queue_of(place: &InFlightKey) -> keys::progress::ProgressKey {
    (place.group, place.topic, place.queue)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_in_a_high_queue_allocates_nothing_for_lower_ones() {
        let mut subscription = Subscription::default();
        for queue in [999_999, 3, DENSE_QUEUES] {
            subscription.of_mut(QueueId(queue)).next = QueueOffset(queue.into());
        }
        assert_eq!((subscription.progress.len(), subscription.sparse.len()), (4, 2));
        let all: Vec<_> = subscription.progress().map(|(id, at)| (id.0, at.next.0)).collect();
        assert_eq!(all, [(3, 3), (256, 256), (999_999, 999_999)]);
        assert_eq!(subscription.of(QueueId(999_999)).next, QueueOffset(999_999));
    }
}
