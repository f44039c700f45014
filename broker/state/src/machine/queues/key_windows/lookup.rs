//! Finds the records of a key in a topic's window.

use bytes::Bytes;
use proto::Timestamp;

use super::{KeyWindows, PAGE_KEYS, recall_key, rollback_key};
use crate::machine::base::{Location, TimerId};
use crate::machine::queues::keys::key_window::{self, Head, KeyRecord};
use crate::machine::queues::keys::send_key::{SendKey, alias_keys};
use crate::store::{self, TopicId};

/// A lookup reads this many of the messages that have replaced each other under one key.
const MAX_VERSIONS: usize = 8;

impl KeyWindows {
    /// The latest message with this key, if it was stored after `since` and not rolled back.
    pub(crate) fn find(
        &self,
        topic: TopicId,
        key: u128,
        since: Timestamp,
    ) -> Result<Option<KeyRecord>, store::Error> {
        Ok(self.messages(topic, key, since, 1)?.pop())
    }

    /// The same with the messages that it has replaced, newest first.
    pub(crate) fn versions(
        &self,
        topic: TopicId,
        key: u128,
        since: Timestamp,
    ) -> Result<Vec<KeyRecord>, store::Error> {
        self.messages(topic, key, since, MAX_VERSIONS)
    }

    /// The records of the same message under another key: an alias, or its coarse key.
    pub(crate) fn similar(
        &self,
        topic: TopicId,
        key: &SendKey,
        since: Timestamp,
    ) -> Result<Vec<KeyRecord>, store::Error> {
        let mut found = Vec::new();
        let Some(window) = self.windows.get(&topic) else { return Ok(found) };

        for alias in alias_keys(&key.digests) {
            let Some(record) = self.find(topic, alias, since)? else { continue };
            if record.key == key.key {
                continue;
            }

            // Only a retry repeats a message that has been replaced.
            let is_latest = self.find(topic, record.key, since)?.as_ref() == Some(&record);
            if is_latest || record.message_id == key.message_id {
                found.push(record);
            }
        }

        if window.head.first < window.coarse_end
            && key.coarse_key != key.key
            && let Some(record) = self.find(topic, key.coarse_key, since)?
            && record.digests.is_none()
            && record.has_body_of(key)
        {
            found.push(record);
        }

        Ok(found)
    }

    pub(crate) fn was_recalled(
        &self,
        topic: TopicId,
        timer: TimerId,
    ) -> Result<bool, store::Error> {
        self.has_marker(topic, recall_key(timer))
    }

    pub(crate) fn head(&self, topic: TopicId) -> Head {
        self.windows.get(&topic).map(|window| window.head).unwrap_or_default()
    }

    fn has_marker(&self, topic: TopicId, key: u128) -> Result<bool, store::Error> {
        Ok(!self.latest(topic, key, 1)?.is_empty())
    }

    fn messages(
        &self,
        topic: TopicId,
        key: u128,
        since: Timestamp,
        limit: usize,
    ) -> Result<Vec<KeyRecord>, store::Error> {
        let mut found = Vec::new();
        for record in self.latest(topic, key, limit)? {
            let is_rolled_back = match record.location {
                Location::Half(transaction) => self.has_marker(topic, rollback_key(transaction))?,
                Location::Queue(..) | Location::Timer(_) => false,
            };
            if record.stamp > since && !is_rolled_back {
                found.push(record);
            }
        }
        Ok(found)
    }

    /// Up to `limit` records that are indexed under this key, newest first.
    fn latest(
        &self,
        topic: TopicId,
        key: u128,
        limit: usize,
    ) -> Result<Vec<KeyRecord>, store::Error> {
        let mut found = Vec::new();
        let Some(window) = self.windows.get(&topic) else { return Ok(found) };

        for page in window.index.pages(key) {
            let numbers = page * PAGE_KEYS..(page + 1) * PAGE_KEYS;
            if numbers.start < window.head.first || found.len() >= limit {
                break;
            }

            let mut in_page = Vec::new();
            let mut visit = |record: KeyRecord| {
                if record.index_keys().any(|indexed| indexed == key) {
                    in_page.push(record);
                }
            };
            key_window::scan(&*self.kv, topic, numbers.clone(), |_, record| visit(record))?;
            for (_, run) in window.pending.iter().filter(|(first, _)| numbers.contains(first)) {
                let mut run = Bytes::copy_from_slice(run);
                std::iter::from_fn(|| KeyRecord::decode(&mut run)).for_each(&mut visit);
            }
            found.extend(in_page.into_iter().rev());
        }

        found.truncate(limit);
        Ok(found)
    }
}
