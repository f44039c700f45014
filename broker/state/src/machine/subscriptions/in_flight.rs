//! The unacknowledged messages of one consumer group on one topic.
//!
//! Messages of one page of 64 offsets whose records are equal share an [`Entry`], so a batch costs
//! one entry and an ack clears one bit. The indexes name pages, and change only with entries.

use std::collections::{BTreeMap, BTreeSet};

use proto::{QueueId, QueueOffset, Timestamp};

use super::blocks::Blocks;
use super::clients::ClientSlot;
use super::keys::in_flight::Delivery;
use super::keys::offset_page::Page;

/// A delivery and its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) delivery: Delivery,
    pub(crate) client: ClientSlot,
}

/// The keys of a record in the indexes of [`InFlight`].
impl Record {
    fn unordered_due(&self) -> Option<Timestamp> {
        self.delivery.order.is_none().then_some(self.delivery.due)
    }

    fn renewal_due(&self) -> Option<Timestamp> {
        self.delivery.auto_renew.then_some(self.delivery.due)
    }

    fn renewed_for(&self) -> Option<ClientSlot> {
        self.delivery.auto_renew.then_some(self.client)
    }

    fn unrenewed_for(&self) -> Option<ClientSlot> {
        self.delivery.is_unconfirmed().then_some(self.client)
    }

    fn attempt_id(&self) -> Option<u64> {
        self.delivery.order?.attempt_id
    }

    fn attempt_and_due(&self) -> Option<(u32, Timestamp)> {
        (self.delivery.attempt > 0).then_some((self.delivery.attempt, self.delivery.due))
    }
}

/// The messages of a page that share a record. The masks of a page are disjoint and not empty.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry {
    pub(crate) mask: u64,
    pub(crate) record: Record,
}

/// A position in the order of [`InFlight::due`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DuePosition {
    is_block: bool,
    place: (Timestamp, QueueId, QueueOffset),
}

/// The pages that hold a record with a key.
type Index<K> = BTreeSet<(K, QueueId, Page)>;

fn first<K>(key: K) -> (K, QueueId, Page) {
    (key, QueueId(0), Page::FIRST)
}

fn last<K>(key: K) -> (K, QueueId, Page) {
    (key, QueueId(u32::MAX), Page::LAST)
}

fn union<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> u64 {
    entries.into_iter().fold(0, |mask, entry| mask | entry.mask)
}

#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// Entries are sorted by mask, so that their order is the same on all replicas.
    pages: BTreeMap<(QueueId, Page), Vec<Entry>>,
    pub(crate) blocks: Blocks,
    due: Index<Timestamp>,
    renewals: Index<Timestamp>,
    renewed: Index<ClientSlot>,
    unrenewed: Index<ClientSlot>,
    attempts: Index<u64>,
    by_attempt: Index<(u32, Timestamp)>,
}

impl InFlight {
    pub(crate) fn page(&self, queue: QueueId, page: Page) -> &[Entry] {
        self.pages.get(&(queue, page)).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn get(&self, queue: QueueId, offset: QueueOffset) -> Option<&Record> {
        let (page, bit) = Page::locate(offset);
        self.page(queue, page).iter().find(|entry| entry.mask & bit != 0).map(|entry| &entry.record)
    }

    /// Adds messages that are not in flight; with `share`, to an entry with an equal record if there
    /// is one. Returns the mask that their entry had before: 0 for a new entry.
    pub(crate) fn insert(&mut self, queue: QueueId, page: Page, new: Entry, share: bool) -> u64 {
        assert_ne!(new.mask, 0, "an entry has a message");
        self.blocks.insert(queue, page, new.mask, &new.record.delivery);
        let entries = self.pages.entry((queue, page)).or_insert_with(|| Vec::with_capacity(1));
        assert_eq!(union(&*entries) & new.mask, 0, "a message has one record");
        let equal = entries.iter().position(|entry| share && entry.record == new.record);
        let before = equal.map_or(0, |at| entries.remove(at).mask);
        let mask = before | new.mask;
        entries.insert(entries.partition_point(|entry| entry.mask < mask), Entry { mask, ..new });
        if before == 0 {
            self.reindex(queue, page, &new.record);
        }
        before
    }

    /// Removes the messages in `mask` from the first entry that has any, and returns that entry as
    /// it was before.
    pub(crate) fn remove(&mut self, queue: QueueId, page: Page, mask: u64) -> Option<Entry> {
        let entries = self.pages.get_mut(&(queue, page))?;
        let old = entries.remove(entries.iter().position(|entry| entry.mask & mask != 0)?);
        self.blocks.remove(queue, page, old.mask & mask, &old.record.delivery);
        let mask = old.mask & !mask;
        if mask != 0 {
            entries
                .insert(entries.partition_point(|entry| entry.mask < mask), Entry { mask, ..old });
            return Some(old);
        }
        if entries.is_empty() {
            self.pages.remove(&(queue, page));
        }
        self.reindex(queue, page, &old.record);
        if self.pages.is_empty() {
            self.assert_indexes_empty();
        }
        Some(old)
    }

    /// A stale index entry would leak, and its deadline would wake the leader's tasks forever.
    fn assert_indexes_empty(&self) {
        let Self { pages: _, blocks, due, renewals, renewed, unrenewed, attempts, by_attempt } =
            self;
        assert!(blocks.next_ready().is_none(), "a block outlives its messages");
        assert!(due.is_empty() && renewals.is_empty(), "a deadline outlives its delivery");
        assert!(renewed.is_empty() && unrenewed.is_empty(), "a holder outlives its delivery");
        assert!(attempts.is_empty() && by_attempt.is_empty(), "an attempt outlives its delivery");
    }

    /// Updates the indexes after an entry with this record was added to a page or removed from it.
    fn reindex(&mut self, queue: QueueId, page: Page, record: &Record) {
        struct Change<'a> {
            queue: QueueId,
            page: Page,
            /// The page's entries after the change.
            entries: &'a [Entry],
            record: &'a Record,
        }
        fn update<K: Ord + Copy>(
            index: &mut Index<K>,
            key_of: impl Fn(&Record) -> Option<K>,
            change: &Change<'_>,
        ) {
            let Change { queue, page, entries, record } = *change;
            let Some(key) = key_of(record) else { return };
            if entries.iter().any(|entry| key_of(&entry.record) == Some(key)) {
                index.insert((key, queue, page));
            } else {
                index.remove(&(key, queue, page));
            }
        }
        let entries = self.pages.get(&(queue, page)).map_or(&[][..], Vec::as_slice);
        let change = &Change { queue, page, entries, record };
        update(&mut self.due, Record::unordered_due, change);
        update(&mut self.renewals, Record::renewal_due, change);
        update(&mut self.renewed, Record::renewed_for, change);
        update(&mut self.unrenewed, Record::unrenewed_for, change);
        update(&mut self.attempts, Record::attempt_id, change);
        update(&mut self.by_attempt, Record::attempt_and_due, change);
    }

    /// The messages that a range of an index refers to, by key, queue and offset.
    fn expand<'a, K: PartialEq + Copy + 'a>(
        &'a self,
        index: impl Iterator<Item = &'a (K, QueueId, Page)>,
        key_of: fn(&Record) -> Option<K>,
    ) -> impl Iterator<Item = (QueueId, QueueOffset, &'a Record)> {
        index.flat_map(move |&(key, queue, page)| {
            let entries = self.page(queue, page).iter();
            let mask = union(entries.filter(|entry| key_of(&entry.record) == Some(key)));
            page.offsets(mask).map(move |offset| self.message(queue, offset))
        })
    }

    fn message(&self, queue: QueueId, offset: QueueOffset) -> (QueueId, QueueOffset, &Record) {
        (queue, offset, self.get(queue, offset).expect("it is indexed"))
    }

    /// By queue and last offset.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (QueueId, Page, &Entry)> {
        self.pages
            .iter()
            .flat_map(|(&(queue, page), all)| all.iter().map(move |one| (queue, page, one)))
    }

    /// By queue and offset.
    pub(crate) fn messages(&self) -> impl Iterator<Item = (QueueId, QueueOffset, &Record)> {
        self.pages.iter().flat_map(move |(&(queue, page), entries)| {
            page.offsets(union(entries)).map(move |offset| self.message(queue, offset))
        })
    }

    /// The queues that have a message in flight, ascending.
    pub(super) fn queues(&self) -> impl Iterator<Item = QueueId> {
        let first_from = move |lowest: u32| {
            let mut pages = self.pages.range((QueueId(lowest), Page::FIRST)..);
            pages.next().map(|((queue, _), _)| *queue)
        };
        std::iter::successors(first_from(0), move |queue| first_from(queue.0.checked_add(1)?))
    }

    fn pages_of(&self, queue: QueueId) -> impl Iterator<Item = (Page, &Vec<Entry>)> {
        let pages = self.pages.range((queue, Page::FIRST)..=(queue, Page::LAST));
        pages.map(|((_, page), entries)| (*page, entries))
    }

    /// The deliveries of a queue, by offset.
    pub(crate) fn deliveries_of(
        &self,
        queue: QueueId,
    ) -> impl Iterator<Item = (QueueOffset, Delivery)> {
        let offsets = self.pages_of(queue).flat_map(|(page, entries)| page.offsets(union(entries)));
        offsets.map(move |offset| (offset, self.message(queue, offset).2.delivery))
    }

    /// The first message of a queue that is in flight.
    pub(super) fn first_of(&self, queue: QueueId) -> Option<QueueOffset> {
        let (page, entries) = self.pages_of(queue).next()?;
        page.offsets(union(entries)).next()
    }

    /// How many messages of a queue below `end` are in flight.
    pub(crate) fn count_below(&self, queue: QueueId, end: QueueOffset) -> usize {
        let offsets = self.pages_of(queue).flat_map(|(page, entries)| page.offsets(union(entries)));
        offsets.take_while(|offset| *offset < end).count()
    }

    /// Number of a queue's deliveries that have not expired at `now`.
    pub(crate) fn active_count(&self, queue: QueueId, now: Timestamp) -> u32 {
        let entries = self.pages_of(queue).flat_map(|(_, entries)| entries);
        entries
            .filter(|entry| now < entry.record.delivery.due)
            .map(|entry| entry.mask.count_ones())
            .sum()
    }

    /// When the next message can be delivered again.
    pub(crate) fn next_due(&self) -> Option<Timestamp> {
        let due = self.due.first().map(|(due, ..)| *due);
        [due, self.blocks.next_ready()].into_iter().flatten().min()
    }

    /// [`InFlight::next_due`] of the queues below `queues`.
    pub(crate) fn next_due_below(&self, queues: u32) -> Option<Timestamp> {
        let due = self.due.iter().map(|(due, queue, ..)| (*due, *queue));
        let ready = self.blocks.ready(Timestamp(u64::MAX)).map(|(at, queue, _)| (at, queue));
        let below = |(at, queue): (Timestamp, QueueId)| (queue.0 < queues).then_some(at);
        due.filter_map(below).take(1).chain(ready.filter_map(below).take(1)).min()
    }

    /// The messages that can be redelivered at `until`: expired deliveries in deadline order, then
    /// the first message of each ready block.
    pub(crate) fn due(
        &self,
        until: Timestamp,
    ) -> impl Iterator<Item = (QueueId, QueueOffset, &Record)> {
        self.due_from(DuePosition::default(), until).map(|(_, message)| message)
    }

    /// [`InFlight::due`] from a position on, each message with its own.
    pub(crate) fn due_from(
        &self,
        from: DuePosition,
        until: Timestamp,
    ) -> impl Iterator<Item = (DuePosition, (QueueId, QueueOffset, &Record))> {
        let (time, queue, offset) = from.place;
        let pages = self.due.range((time, queue, Page::locate(offset).0)..);
        let pages = pages.take_while(move |(due, ..)| !from.is_block && *due <= until);
        let unordered = self.expand(pages, Record::unordered_due).map(|message| {
            let (queue, offset, record) = message;
            (DuePosition { is_block: false, place: (record.delivery.due, queue, offset) }, message)
        });

        let first_block = if from.is_block { from } else { DuePosition::default() };
        let blocks = self
            .blocks
            .ready_from(first_block.place, until)
            .map(|place| (DuePosition { is_block: true, place }, self.message(place.1, place.2)));

        // The first page may begin before the position.
        unordered.skip_while(move |(position, _)| *position < from).chain(blocks)
    }

    /// Like [`InFlight::due`], but the highest queue first.
    pub(crate) fn due_by_priority(
        &self,
        until: Timestamp,
    ) -> impl Iterator<Item = (QueueId, QueueOffset, &Record)> {
        let pages = move || self.due.range(..=last(until));
        let blocks = move || self.blocks.ready(until);
        let mut queues = BTreeSet::new();
        queues.extend(pages().map(|page| page.1).chain(blocks().map(|block| block.1)));
        queues.into_iter().rev().flat_map(move |queue| {
            let ready = blocks()
                .filter(move |block| block.1 == queue)
                .map(|block| self.message(block.1, block.2));
            self.expand(pages().filter(move |page| page.1 == queue), Record::unordered_due)
                .chain(ready)
        })
    }

    /// The auto-renewed records that were never renewed.
    pub(crate) fn unrenewed(&self) -> impl Iterator<Item = &Record> {
        self.unrenewed.iter().flat_map(|&(client, queue, page)| {
            let records = self.page(queue, page).iter().map(|entry| &entry.record);
            records.filter(move |record| record.unrenewed_for() == Some(client))
        })
    }

    /// The messages of a client that have such a record.
    pub(super) fn unrenewed_of(
        &self,
        client: ClientSlot,
    ) -> impl Iterator<Item = (QueueId, QueueOffset, &Record)> {
        self.expand(self.unrenewed.range(first(client)..=last(client)), Record::unrenewed_for)
    }

    /// Auto-renewed deliveries that expire at or before `until`.
    pub(crate) fn expiring_renewals(
        &self,
        until: Timestamp,
    ) -> impl Iterator<Item = (QueueId, QueueOffset, &Record)> {
        self.expand(self.renewals.range(..=last(until)), Record::renewal_due)
    }

    /// Deliveries of this attempt number or higher that have expired at `now`.
    pub(crate) fn ended_from_attempt(
        &self,
        attempt: u32,
        now: Timestamp,
    ) -> impl Iterator<Item = (QueueId, QueueOffset, &Record)> {
        let pages = self.by_attempt.range(first((attempt, Timestamp(0)))..);
        self.expand(pages.filter(move |((_, due), ..)| *due <= now), Record::attempt_and_due)
    }

    /// The unacknowledged messages of one receive call that can be replayed: those whose
    /// predecessors in the block can be replayed too. After a delivery expires, another client may
    /// hold the first messages of a block while the rest still has this call's attempt id.
    pub(crate) fn replayable(
        &self,
        attempt_id: u64,
        client: ClientSlot,
    ) -> impl Iterator<Item = (QueueId, QueueOffset)> {
        let pages = self.attempts.range(first(attempt_id)..=last(attempt_id));
        let places =
            self.expand(pages, Record::attempt_id).map(|(queue, offset, _)| (queue, offset));
        let mut last: BTreeMap<(QueueId, u64), QueueOffset> = BTreeMap::new();
        places.filter(move |place| {
            let Record { delivery, client: holder } =
                self.get(place.0, place.1).expect("it is indexed");
            let Some(order) = delivery.order.filter(|_| *holder == client) else { return false };
            let (queue, offset) = *place;
            let Some(block) = self.blocks.get(queue, order.block) else { return false };
            let before = last.get(&(queue, order.block)).copied();
            let is_next = block.next(before) == Some(offset);
            if is_next {
                last.insert((queue, order.block), offset);
            }
            is_next
        })
    }

    /// Auto-renewed deliveries of a client, in one queue or in all, by queue and offset.
    pub(super) fn renewed_of(
        &self,
        client: ClientSlot,
        queue: Option<QueueId>,
    ) -> impl Iterator<Item = (QueueId, QueueOffset)> {
        let range = match queue {
            Some(queue) => (client, queue, Page::FIRST)..=(client, queue, Page::LAST),
            None => first(client)..=last(client),
        };
        self.expand(self.renewed.range(range), Record::renewed_for)
            .map(|(queue, offset, _)| (queue, offset))
    }
}
