//! The keys of each topic that stores a key once, for as long as its window lasts.
//!
//! Keys are in the store, in arrival order. Memory holds an index that names the page of a key, so
//! a new key costs no read. Only commands remove keys, a page at a time, and a lookup checks the
//! window itself. So outcomes depend neither on batching nor on restarts.

mod index;
mod lookup;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::Timestamp;

use super::keys::key_window::{self, Head, KeyRecord};
use crate::machine::base::{DigestHasher, Location, TimerId};
use crate::store::{self, Batch, Kv, TopicId};
use index::Index;

/// Keys with consecutive numbers that are read together, and expire together.
const PAGE_KEYS: u64 = 64;

#[derive(Debug)]
pub(crate) struct KeyWindows {
    kv: Arc<dyn Kv>,
    windows: BTreeMap<TopicId, Window>,
    /// The topics with changes that the store does not have.
    changed: BTreeSet<TopicId>,
}

#[derive(Debug, Default)]
struct Window {
    /// `first` is the start of a page.
    head: Head,
    index: Index,
    /// The stamp of each page's last key.
    page_ends: VecDeque<Timestamp>,
    /// The runs that the store does not have: the number of the first key, and the records.
    pending: Vec<(u64, Vec<u8>)>,
    /// How many of `pending` are in a batch.
    batched: usize,
    /// The messages of feature level 9 have numbers below this.
    coarse_end: u64,
}

impl Window {
    fn add_to_index(&mut self, number: u64, record: &KeyRecord, expected: u64) {
        for key in record.index_keys() {
            self.index.insert(key, number / PAGE_KEYS, expected);
        }
        if record.digests.is_none() && !record.message_id.is_empty() {
            self.coarse_end = number + 1;
        }

        if !number.is_multiple_of(PAGE_KEYS) {
            self.page_ends.pop_back();
        }
        self.page_ends.push_back(record.stamp);
    }

    /// The end of the pages whose keys were all stored at `since` or before.
    fn expired_end(&self, since: Timestamp) -> u64 {
        self.head.first + self.page_ends.partition_point(|end| *end <= since) as u64 * PAGE_KEYS
    }

    fn write(&mut self, batch: &mut Batch, topic: TopicId) {
        for (first, records) in &self.pending[self.batched..] {
            key_window::put_run(batch, topic, *first, records);
        }
        self.batched = self.pending.len();
    }
}

/// The key under which a rollback is recorded. No digest of a message's key will equal it.
fn rollback_key(transaction: u64) -> u128 {
    u128::from(transaction)
}

/// The same for a recall.
fn recall_key(timer: TimerId) -> u128 {
    1 << u64::BITS | u128::from(timer.number)
}

impl KeyWindows {
    /// Reads every key, to build the index.
    pub(crate) fn load(kv: Arc<dyn Kv>) -> Result<Self, store::Error> {
        let mut windows = BTreeMap::new();
        for (topic, head) in key_window::load_heads(&*kv)? {
            let mut window = Window { head, ..Window::default() };
            let mut next = head.first;
            key_window::scan(&*kv, topic, head.first..head.next, |number, record| {
                assert_eq!(number, next, "the keys of topic {topic} have no gap");
                window.add_to_index(number, &record, head.next - number);
                next += 1;
            })?;
            assert_eq!(next, head.next, "the last key of topic {topic} is in the store");
            windows.insert(topic, window);
        }
        Ok(Self { kv, windows, changed: BTreeSet::new() })
    }

    pub(crate) fn add(&mut self, topic: TopicId, record: &KeyRecord) {
        self.changed.insert(topic);
        let window = self.windows.entry(topic).or_default();
        let Head { first, next, digest, .. } = window.head;
        window.add_to_index(next, record, next - first);
        if next.is_multiple_of(PAGE_KEYS) || window.batched == window.pending.len() {
            window.pending.push((next, Vec::new()));
        }
        record.encode(&mut window.pending.last_mut().expect("a run is open").1);
        window.head.next += 1;
        window.head.digest = DigestHasher(digest).bytes(&record.key.to_be_bytes()).0;
    }

    /// Frees the key of a transaction of feature level 9.
    pub(crate) fn roll_back(&mut self, topic: TopicId, transaction: u64, stamp: Timestamp) {
        self.add_marker(topic, rollback_key(transaction), Location::Half(transaction), stamp);
    }

    pub(crate) fn record_recall(&mut self, topic: TopicId, timer: TimerId, stamp: Timestamp) {
        self.add_marker(topic, recall_key(timer), Location::Timer(timer), stamp);
    }

    /// A marker is later than the key that it concerns, so it lasts at least as long.
    fn add_marker(&mut self, topic: TopicId, key: u128, location: Location, stamp: Timestamp) {
        if self.newest(topic).is_some() {
            let message_id = Bytes::new();
            let marker =
                KeyRecord { key, stamp, body_checksum: 0, location, message_id, digests: None };
            self.add(topic, &marker);
        }
    }

    pub(crate) fn record_purge(&mut self, topic: TopicId, before: Timestamp) {
        if let Some(window) = self.windows.get_mut(&topic) {
            window.head.purged_before = window.head.purged_before.max(before);
            self.changed.insert(topic);
        }
    }

    /// Records that a restore has lost some of the messages that were stored until `stamp`.
    pub(crate) fn record_loss(&mut self, stamp: Timestamp) {
        for (topic, window) in &mut self.windows {
            window.head.lost_before = stamp.plus(Duration::from_millis(1));
            self.changed.insert(*topic);
        }
    }

    /// The keys of the pages that have one from after `since`.
    pub(crate) fn count(&self, topic: TopicId, since: Timestamp) -> u64 {
        self.windows
            .get(&topic)
            .map_or(0, |window| window.head.next.saturating_sub(window.expired_end(since)))
    }

    /// When the topic's last key was stored.
    pub(crate) fn newest(&self, topic: TopicId) -> Option<Timestamp> {
        self.windows.get(&topic)?.page_ends.back().copied()
    }

    /// Whether a page has only keys that are older than the window.
    pub(crate) fn has_expired(&self, topic: TopicId, window: Duration, now: Timestamp) -> bool {
        let oldest = self.windows.get(&topic).and_then(|window| window.page_ends.front());
        oldest.is_some_and(|end| end.plus(window) <= now)
    }

    /// Removes the pages whose keys were all stored at `since` or before.
    pub(crate) fn expire(&mut self, batch: &mut Batch, topic: TopicId, since: Timestamp) {
        let Some(window) = self.windows.get_mut(&topic) else { return };
        let end = window.expired_end(since);
        if end == window.head.first {
            return;
        }
        window.write(batch, topic);
        key_window::delete(batch, topic, window.head.first..end);
        window.page_ends.drain(..window.page_ends.partition_point(|end| *end <= since));
        window.head.first = end;
        window.index.forget_below(end / PAGE_KEYS);
        if window.page_ends.is_empty() {
            window.head.next = end;
            window.index = Index::default();
            window.page_ends.shrink_to_fit();
        }
        self.changed.insert(topic);
    }

    /// The caller deletes the topic's records.
    pub(crate) fn forget(&mut self, topic: TopicId) {
        self.windows.remove(&topic);
        self.changed.remove(&topic);
    }

    /// Adds the changes since the last call to the batch.
    pub(crate) fn write(&mut self, batch: &mut Batch) {
        for topic in &self.changed {
            let window = self.windows.get_mut(topic).expect("it has changed");
            window.write(batch, *topic);
            key_window::put_head(batch, *topic, window.head);
        }
    }

    /// Called after the batch is written.
    pub(crate) fn written(&mut self) {
        for topic in std::mem::take(&mut self.changed) {
            let window = self.windows.get_mut(&topic).expect("it has changed");
            assert_eq!(window.batched, window.pending.len(), "the batch had every run");
            window.pending = Vec::new();
            window.batched = 0;
        }
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.windows.iter().fold(fold, |fold, (topic, Window { head, .. })| {
            head.words().fold(fold.word(topic.0.into()), DigestHasher::word)
        })
    }
}
