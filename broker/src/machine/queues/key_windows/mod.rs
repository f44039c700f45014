//! The keys of each topic that stores a key once, for as long as its window lasts.
//!
//! Keys are in the store, in arrival order. Memory holds an index that names the page of a key, so
//! a new key costs no read. Only commands remove keys, a page at a time, and a lookup checks the
//! window itself. So outcomes depend neither on batching nor on restarts.

mod index;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::Timestamp;

use super::keys::key_window::{self, Head, KeyRecord};
use crate::machine::base::{DigestHasher, Location};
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
}

impl Window {
    fn add_to_index(&mut self, number: u64, record: &KeyRecord, expected: u64) {
        self.index.insert(record.key, number / PAGE_KEYS, expected);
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

    /// The first message with this key, if it was stored after `since` and not rolled back.
    pub(crate) fn find(
        &self,
        topic: TopicId,
        key: u128,
        since: Timestamp,
    ) -> Result<Option<KeyRecord>, store::Error> {
        let Some(record) = self.latest(topic, key)?.filter(|it| it.stamp > since) else {
            return Ok(None);
        };
        let is_free = match record.location {
            Location::Half(transaction) => self.latest(topic, rollback_key(transaction))?.is_some(),
            Location::Queue(..) | Location::Timer(_) => false,
        };
        Ok((!is_free).then_some(record))
    }

    fn latest(&self, topic: TopicId, key: u128) -> Result<Option<KeyRecord>, store::Error> {
        let Some(window) = self.windows.get(&topic) else { return Ok(None) };
        for page in window.index.pages(key) {
            let numbers = page * PAGE_KEYS..(page + 1) * PAGE_KEYS;
            if numbers.start < window.head.first {
                break;
            }
            let mut found = None;
            let mut visit = |record: KeyRecord| {
                if record.key == key {
                    found = Some(record);
                }
            };
            key_window::scan(&*self.kv, topic, numbers.clone(), |_, record| visit(record))?;
            for (_, run) in window.pending.iter().filter(|(first, _)| numbers.contains(first)) {
                let mut run = Bytes::copy_from_slice(run);
                std::iter::from_fn(|| KeyRecord::decode(&mut run)).for_each(&mut visit);
            }
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    pub(crate) fn add(&mut self, topic: TopicId, record: &KeyRecord) {
        self.changed.insert(topic);
        let window = self.windows.entry(topic).or_default();
        let Head { first, next, digest } = window.head;
        window.add_to_index(next, record, next - first);
        if next.is_multiple_of(PAGE_KEYS) || window.batched == window.pending.len() {
            window.pending.push((next, Vec::new()));
        }
        record.encode(&mut window.pending.last_mut().expect("a run is open").1);
        window.head.next += 1;
        window.head.digest = DigestHasher(digest).bytes(&record.key.to_be_bytes()).0;
    }

    /// Frees the key of a transaction. The record is later than the key's, so it lasts as long.
    pub(crate) fn roll_back(&mut self, topic: TopicId, transaction: u64, stamp: Timestamp) {
        if self.newest(topic).is_some() {
            let key = rollback_key(transaction);
            let location = Location::Half(transaction);
            self.add(
                topic,
                &KeyRecord { key, stamp, body_checksum: 0, location, message_id: Bytes::new() },
            );
        }
    }

    /// The keys of the pages that have one from after `since`.
    pub(crate) fn count(&self, topic: TopicId, since: Timestamp) -> u64 {
        self.windows.get(&topic).map_or(0, |it| it.head.next.saturating_sub(it.expired_end(since)))
    }

    /// When the topic's last key was stored.
    pub(crate) fn newest(&self, topic: TopicId) -> Option<Timestamp> {
        self.windows.get(&topic)?.page_ends.back().copied()
    }

    /// Whether a page has only keys that are older than the window.
    pub(crate) fn has_expired(&self, topic: TopicId, window: Duration, now: Timestamp) -> bool {
        let oldest = self.windows.get(&topic).and_then(|it| it.page_ends.front());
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
            fold.word(topic.0.into()).word(head.first).word(head.next).word(head.digest)
        })
    }
}
